package streamhost

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/storeretry"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// Detachment says how [DetachWAL] gives up a WAL store.
type Detachment struct {
	// IsLost goes on without the rows that only the WAL store has, unless it is configured and can be read after all.
	IsLost bool
	// Repair is called once all WALs are closed, while no node can start yet. It may be nil.
	Repair func(context.Context) error
}

// DetachWAL moves a cluster's WALs back to its data store. It first fences every node's WAL, and uploads its rows. It deletes no fence
// from the WAL store. After an error or a crash it can be called again, and it does nothing if there is no WAL store.
func DetachWAL(ctx context.Context, log *meta.Log, member *meta.Member, c Config, o Options, d Detachment) error {
	s, err := newHost(log, member, c, o)
	if err != nil {
		return err
	}
	return errors.Join(s.detachWAL(ctx, d), s.Close(ctx))
}

func (s *Host) detachWAL(ctx context.Context, d Detachment) error {
	record, err := WALRecordOf(s.log.View())
	if err != nil || record.Change == 0 {
		return err
	}
	if err := s.reach(ctx); err != nil {
		return err
	}
	if !record.IsSeparate() {
		return s.saveWALRecord(ctx, record)
	}
	unusable := s.awaitWAL(ctx)
	place := s.placeOf(record)
	if unusable != nil {
		if !d.IsLost || ctx.Err() != nil {
			return unusable
		}
		place.store, place.isLost = mem.New(), true
		if err := s.recordLosses(ctx, record); err != nil {
			return err
		}
	}
	if err := s.closeWALs(ctx, place, s.othersWithOpenWALs()); err != nil {
		return err
	}
	if err := s.dropLaterSnapshots(ctx); err != nil {
		return err
	}
	if d.Repair != nil {
		if err := d.Repair(ctx); err != nil {
			return err
		}
	}
	record, err = s.changeWALRecord(ctx, record, WALRecord{})
	if err != nil {
		return err
	}
	if record.IsSeparate() {
		return fmt.Errorf("another process has attached the WAL store %s meanwhile", record.Store)
	}
	return s.saveWALRecord(ctx, record)
}

// awaitWAL is [Host.reachWAL] with retries, so that one failed request does not count as a lost store.
func (s *Host) awaitWAL(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	return storeretry.Policy{}.Do(ctx, func() error { return s.reachWAL(ctx) })
}

func (s *Host) othersWithOpenWALs() (nodes []streamcatalog.NodeID) {
	for node := range s.log.View().Nodes() {
		if node.WALEpoch >= 0 && node.ID != s.member.Node() {
			nodes = append(nodes, streamcatalog.NodeID(node.ID))
		}
	}
	return nodes
}

// dropLaterSnapshots removes the snapshots of writers that cover lost rows. The next open of such a bucket replays its log.
func (s *Host) dropLaterSnapshots(ctx context.Context) error {
	view := s.log.View()
	for stored := range view.Streams() {
		id, isBucket := view.BucketOf(stored.ID)
		if !isBucket {
			continue
		}
		if err := logtablet.DeleteSnapshotAfter(ctx, tablecatalog.Snapshots{Log: s.log}, id.WriterSnapshotKey(), stored.End); err != nil {
			return err
		}
	}
	return nil
}
