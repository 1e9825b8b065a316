package tableservice

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// relayWait is how long a node without the store looks for another that reads a file for it, with pauses of relayPause.
const relayWait, relayPause = 3 * time.Second, 100 * time.Millisecond

// readRange returns a range of a lake's file. A node that has withdrawn from the store gets it from another.
func (s *Lakes) readRange(ctx context.Context, r flightrpc.ReadFile) ([]byte, error) {
	data := make([]byte, r.Length)
	var deadline time.Time // from the first failure, since the read may have waited for the store
	for {
		err := s.lake.ReadFile(ctx, meta.TableID(r.Table), r.File, data, r.Offset)
		if !errors.Is(err, streamhost.ErrWithdrawn) {
			return data, err
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(relayWait)
		}
		if node, found := s.nodes.withStore(); found {
			err = s.nodes.readFileAt(ctx, node, r, data)
		}
		if KindOf(err) != Unavailable || time.Now().After(deadline) {
			return data, err
		}
		if err := backoff.Sleep(ctx, relayPause); err != nil {
			return nil, err
		}
	}
}

// withStore returns any node that has not withdrawn from the store, once the metadata says that this one has. A peer answers with at
// least that metadata, so it can pass a call back only after a further change.
func (s *Nodes) withStore() (protocol.Node, bool) {
	view := s.meta.View()
	others := slices.DeleteFunc(s.OtherNodes(), func(n protocol.Node) bool { return placement.StoreReportOf(view, n.ID).Withdrawn })
	if len(others) == 0 || !placement.StoreReportOf(view, s.nodeID).Withdrawn {
		return protocol.Node{}, false
	}
	return others[rand.IntN(len(others))], true
}

func (s *Nodes) readFileAt(ctx context.Context, node protocol.Node, r flightrpc.ReadFile, data []byte) error {
	peer, err := s.peer(node)
	if err != nil {
		return err
	}
	return peer.ReadFile(ctx, r, data)
}
