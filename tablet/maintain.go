package tablet

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/table/storecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	bucket "github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
)

// maintenanceTimeout bounds one pass over all tablets.
const maintenanceTimeout = time.Hour

// maintain snapshots and trims the open tablets until the store stops. The stream engine uploads, compacts and collects garbage by itself.
func (s *Store) maintain() {
	for backoff.Sleep(s.life, bucket.MinRetentionInterval) == nil {
		ctx, cancel := context.WithTimeout(storecatalog.SaveTrimsLater(s.life), maintenanceTimeout)
		for _, t := range s.openTablets() {
			err := t.maintain(ctx)
			if t.log.Err() == nil && !errors.Is(err, meta.TableNotExist) { // otherwise it was closed or destroyed meanwhile
				s.warn("the snapshot or retention of tablet "+t.table.Name, err)
			}
		}
		s.warn("deleting a destroyed tablet", s.finishDestroying(ctx))
		cancel()
	}
}

func (t *Tablet) maintain(ctx context.Context) (err error) {
	if time.Since(t.snapshotted) >= bucket.SnapshotInterval || t.log.ReplayBytes() >= bucket.SnapshotBytes {
		t.snapshotted = time.Now()
		_, err = t.log.SnapshotPast(ctx, t.log.LogEnd())
	}
	if time.Since(t.retained) >= t.retention.Interval() || t.retention.IsExceededBy(t.log.Size()) {
		t.retained = time.Now()
		err = errors.Join(err, t.log.Retain(ctx, t.retention))
	}
	return err
}

// finishDestroying deletes what is left of the tablets whose [Tablet.Destroy] was interrupted.
func (s *Store) finishDestroying(ctx context.Context) error {
	log := s.metadata.log
	view := log.View()
	for dropped := range view.Dropped() {
		stored, exists := view.Stream(dropped.Stream)
		if stored.Opened || !log.Leads() {
			continue
		}
		engine, err := s.streams.Engine(ctx)
		if err == nil && exists {
			err = engine.DeleteStream(ctx, dropped.Stream, stored.Epoch)
		}
		if err == nil {
			err = bucket.DeleteSnapshot(ctx, tablecatalog.Snapshots{Log: log}, dropped.WriterSnapshotKey())
		}
		if err != nil {
			return err
		}
	}
	return nil
}
