package tablet

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// maintenanceTimeout bounds one pass over all tablets.
const maintenanceTimeout = time.Hour

// Maintain does the background work now, and returns when it is done. It applies the retention of the open tablets, compacts the objects
// of all tablets, and deletes the rows that were trimmed or destroyed before the call from the object store. Reads and appends go on
// meanwhile. After an error it can be repeated, and keeps its progress.
//
// While the machine's clock differs from a bucket's, no row is removed for its age, and [Options.Logger] gets a warning.
//
// A batch stays whole while any of its rows is kept. An interrupted upload can leave a copy of rows for a day, and appends that a crash
// has cut off stay for a week. With [Options.Etcd], each running process maintains what it has written.
func (s *Store) Maintain(ctx context.Context) error {
	ctx, leave, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer leave()
	return s.explain(ctx, s.maintainNow(ctx))
}

func (s *Store) maintainNow(ctx context.Context) error {
	if err := s.awaitReleases(ctx); err != nil {
		return err
	}
	for _, t := range s.openTablets() {
		if err := t.retainNow(storecatalog.SaveTrimsLater(ctx)); err != nil && !t.hasEnded(err) {
			return err
		}
	}
	engine, err := s.streams.Engine(ctx)
	if err != nil {
		return err
	}
	erase := func(ctx context.Context) error {
		left, err := engine.Erase(ctx)
		if len(left) > 0 {
			s.options.Logger.Warn("objects that are damaged or were never acknowledged may hold removed rows", "objects", len(left), "first", left[0])
		}
		return err
	}
	for _, step := range []func(context.Context) error{
		s.finishDestroying, engine.Upload, engine.Compact, engine.Clean, erase, s.recordCompaction, s.streams.SaveCatalog,
	} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// maintain snapshots and trims the open tablets until the store stops. The stream engine uploads, compacts and collects garbage by itself.
func (s *Store) maintain() {
	for backoff.Sleep(s.life, bucket.MinRetentionInterval) == nil {
		s.resumeReleases()
		ctx, cancel := context.WithTimeout(storecatalog.SaveTrimsLater(s.life), maintenanceTimeout)
		for _, t := range s.openTablets() {
			if err := t.maintain(ctx); err != nil && !t.hasEnded(err) {
				s.warn("the snapshot or retention of tablet "+t.table.Name, err)
			}
		}
		s.warn("deleting a destroyed tablet", s.finishDestroying(ctx))
		cancel()
		s.mu.Lock()
		maps.DeleteFunc(s.retained, func(_ meta.TableID, at time.Time) bool { return time.Since(at) > bucket.MaxRetentionInterval })
		s.mu.Unlock()
	}
}

// hasEnded reports whether the cause of an error is that the tablet is no longer open.
func (t *Tablet) hasEnded(err error) bool {
	return t.log.Err() != nil || errors.Is(err, meta.TableNotExist)
}

func (t *Tablet) maintain(ctx context.Context) (err error) {
	if time.Since(t.snapshotted) >= bucket.SnapshotInterval || t.log.ReplayBytes() >= bucket.SnapshotBytes {
		t.snapshotted = time.Now()
		_, err = t.log.SnapshotPast(ctx, t.log.LogEnd())
	}
	if t.isRetentionDue() {
		err = errors.Join(err, t.retain(ctx))
	}
	return err
}

// exceedsRetention reports whether the tablet may have rows to trim. It does no I/O.
func (t *Tablet) exceedsRetention() bool {
	summary := t.log.Summary()
	isTooLarge := t.retention.Bytes > 0 && summary.Bytes > t.retention.Bytes
	now := t.store.clock.Now()
	return isTooLarge || t.retentionInForce().HasExpired(summary.OldestMs(now), now)
}

// retentionInForce has no age while the clock is in doubt.
func (t *Tablet) retentionInForce() bucket.Retention {
	if t.store.clock.MayExpire() {
		return t.retention
	}
	return bucket.Retention{Bytes: t.retention.Bytes}
}

func (t *Tablet) isRetentionDue() bool {
	t.store.mu.Lock()
	last := t.store.retained[t.table.ID]
	t.store.mu.Unlock()
	isTime := time.Since(last) >= t.retention.Interval() || t.retention.IsExceededBy(t.log.Size())
	return isTime && t.exceedsRetention()
}

func (t *Tablet) retain(ctx context.Context) error {
	err := t.log.Retain(ctx, t.retentionInForce())
	if ctx.Err() == nil {
		t.store.mu.Lock()
		defer t.store.mu.Unlock()
		t.store.retained[t.table.ID] = time.Now()
	}
	return err
}

// retainNow is retain without the limit on the rate of snapshots.
func (t *Tablet) retainNow(ctx context.Context) error {
	if !t.exceedsRetention() {
		return nil
	}
	if err := t.log.Snapshot(ctx); err != nil {
		return err
	}
	return t.retain(ctx)
}

// finishDestroying deletes what is left of the tablets whose [Tablet.Destroy] was interrupted.
func (s *Store) finishDestroying(ctx context.Context) error {
	log := s.metadata.log
	view := log.View()
	for dropped := range view.Dropped() {
		stored, exists := view.Stream(dropped.Stream)
		if stored.Opened {
			continue
		}
		engine, err := s.streams.Engine(ctx)
		if err == nil && exists {
			err = engine.DeleteStream(ctx, dropped.Stream, stored.Epoch)
		}
		if err == nil {
			err = bucket.DeleteBucketKeys(ctx, tablecatalog.Snapshots{Log: log}, dropped.WriterSnapshotKey())
		}
		if err != nil {
			return err
		}
	}
	return nil
}
