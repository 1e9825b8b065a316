package etcdmember

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// hashInterval is how often a running member compares its data with that of the others.
const hashInterval = 5 * time.Minute

var errCorrupt = errors.New("its data differs from that of a majority of the voters")

// checkHash compares etcd's hash of the member's data with those of the others, and returns errCorrupt if a majority agrees on another.
//
// etcd's own checks use the same hashes, but make one corrupt member everyone's problem: the one at a start also stops the intact
// members, and the periodic ones raise an alarm under which all refuse requests.
func (m *member) checkHash(ctx context.Context) error {
	server := m.etcd.Server
	own, _, err := server.KV().HashStorage().HashByRev(0)
	if err != nil {
		m.o.Log.Debug("etcd's data cannot be hashed now", "error", err)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	client := &http.Client{Transport: m.peerTransport()}
	differing := map[uint32]int{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, other := range server.Cluster().Members() {
		if other.ID == server.MemberID() || other.IsLearner {
			continue
		}
		all.Go(func() {
			answer, err := etcdserver.HashByRev(ctx, server.Cluster().ID(), client, other.PeerURLs[0], own.Revision)
			for errors.Is(err, rpctypes.ErrFutureRev) && backoff.Sleep(ctx, pollInterval) == nil {
				answer, err = etcdserver.HashByRev(ctx, server.Cluster().ID(), client, other.PeerURLs[0], own.Revision)
			}
			if err != nil || answer.CompactRevision != own.CompactRevision { // the hashes cover different revisions
				return
			}
			if answer.Hash == own.Hash {
				cancel() // two copies do not get the same damage
				return
			}
			mu.Lock()
			defer mu.Unlock()
			differing[answer.Hash]++
		})
	}
	all.Wait()
	for _, count := range differing {
		if count > m.countVoters()/2 {
			return errCorrupt
		}
	}
	if len(differing) > 0 && !errors.Is(ctx.Err(), context.Canceled) {
		m.o.Log.Error("the voters of etcd have different data, and too few answer to tell whose is corrupt; start the others")
	}
	return nil
}
