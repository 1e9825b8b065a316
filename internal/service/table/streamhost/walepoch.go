package streamhost

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/objstore"
)

// A copy of the WAL store has its mark too. So each engine adds a mark of its epoch, which a copy from before its start lacks:
//
//	WAL store    tidemark-wal-mark/MARK-NODE-EPOCH    empty
//	metadata     streams/wal-epochs/NODE              the newest epoch whose mark was stored
const (
	walEpochPrefix = "streams/wal-epochs/"
	epochMarkTime  = 5 * time.Second
)

func (p walPlace) epochMark(node streamcatalog.NodeID, epoch int64) string {
	return fmt.Sprintf("%s%s-%d-%d", walMarkPrefix, p.record.Mark, node, epoch)
}

// markedEpoch returns -1 for a node that has stored no mark.
func markedEpoch(view *meta.State, node streamcatalog.NodeID) int64 {
	pair, _ := view.Get(fmt.Sprint(walEpochPrefix, node))
	epoch, err := strconv.ParseInt(string(pair.Value), 10, 64)
	if err != nil {
		return -1
	}
	return epoch
}

// markEpoch replaces the mark of a node's epoch, before its new engine acknowledges anything. The store may be full, so a failure only
// leaves this epoch unchecked.
func (s *Host) markEpoch(ctx context.Context, place walPlace, node streamcatalog.Node) {
	ctx, cancel := context.WithTimeout(ctx, epochMarkTime)
	defer cancel()
	former := markedEpoch(s.log.View(), node.ID)
	if former >= node.Epoch || place.store.Put(ctx, place.epochMark(node.ID, node.Epoch), nil) != nil {
		return
	}
	_, err := s.log.Do(ctx, meta.PutKv{Key: fmt.Sprint(walEpochPrefix, node.ID), Value: strconv.AppendInt(nil, node.Epoch, 10)})
	s.catalog.RequireForAppend()
	if err == nil && former >= 0 { // the delete waits until the catalog has the end of that epoch
		_ = guardedStore{Store: place.store, host: s}.Delete(ctx, place.epochMark(node.ID, former)) // it is empty, so it may stay
	}
}

// checkEpochMark fails if a WAL store is a copy from before a node's open WAL began. A recovery would take that WAL for an empty one.
func (s *Host) checkEpochMark(ctx context.Context, place walPlace, node streamcatalog.NodeID) error {
	epoch := s.logOf(node)
	if !place.record.IsSeparate() || place.isLost || epoch < 0 || epoch != markedEpoch(s.log.View(), node) {
		return nil
	}
	_, err := place.store.Head(ctx, place.epochMark(node, epoch))
	if !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	if err := s.log.CatchUp(ctx); err != nil || s.logOf(node) != epoch { // a later engine has deleted it
		return err
	}
	return fmt.Errorf("%w: %s is an older copy, which lacks the last write-ahead log of node %d: give the WAL store that was used last; "+
		"if that is permanently lost, run 'tidemark wal detach --lost' without a WAL store", ErrWALStore, place.store, node)
}
