package kvtablet

import (
	"cmp"
	"context"
	"math"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

// Snapshot uploads the files that changed since the last snapshot and deletes those no longer needed. Writes continue.
func (t *Tablet) Snapshot(ctx context.Context) error { return t.snapshotPast(ctx, math.MaxInt64) }

// FinalSnapshot is [Tablet.Snapshot] for a tablet whose next leader is waiting. It leaves the merging of small files to that one.
func (t *Tablet) FinalSnapshot(ctx context.Context) error {
	t.handingOver.Store(true)
	return t.Snapshot(ctx)
}

// Trim trims the changelog, after taking a snapshot if the newest one is below offset. It waits for the download, since
// only the changelog can replace a file that turns out to be damaged.
func (t *Tablet) Trim(ctx context.Context, offset int64) error {
	if start, hw := t.o.Log.LogStart(), t.o.Log.HighWatermark(); offset > hw {
		return logtablet.OutOfRange(offset, start, hw)
	}
	if err := t.local.awaitDownload(ctx); err != nil {
		return err
	}
	if err := t.changelog.awaitSubmitted(ctx); err != nil {
		return err
	}
	if err := t.snapshotPast(ctx, offset); err != nil {
		return err
	}
	return t.o.Log.TrimChangelog(ctx, offset)
}

func (t *Tablet) snapshotPast(ctx context.Context, offset int64) error {
	return t.snapshots.save(ctx, func(ctx context.Context) error {
		applied := t.rows.position()
		if t.snapshots.manifest.Offset < min(offset, applied.offset) {
			return t.snapshot(ctx)
		}
		if err := t.snapshots.addCount(ctx, applied); err != nil {
			return err
		}
		return t.saveTimes(ctx)
	})
}

// SnapshotFlushed takes the snapshot that [Tablet.SnapshotDue] asks for. It leaves the active buffer to the replay if it can: flushing
// one that is nearly empty brings the next compaction as much closer as flushing a full one.
func (t *Tablet) SnapshotFlushed(ctx context.Context) error {
	return t.snapshots.save(ctx, func(ctx context.Context) error {
		next, saved, flushed := t.rows.flushedManifest()
		mayBeEmpty := next.Rows == nil || *next.Rows == 0
		if mayBeEmpty || (t.rows.replayTooLong() && saved < t.ReplayBytes()/2) {
			return t.snapshot(ctx)
		}
		if err := cmp.Or(t.life.await(ctx, flushed), t.life.Err()); err != nil {
			return err
		}
		return t.publish(ctx, next, saved)
	})
}

func (t *Tablet) snapshot(ctx context.Context) error {
	next, saved, err := t.rows.appliedManifest()
	if err != nil {
		return err
	}
	if err := t.rows.flush(ctx); err != nil {
		return cmp.Or(t.life.Err(), err)
	}
	return t.publish(ctx, next, saved)
}

// publish makes Pebble's files the snapshot. They must have all changes below the manifest's offset.
func (t *Tablet) publish(ctx context.Context, next manifest, saved int64) error {
	if !t.handingOver.Load() && !t.local.isDownloading() {
		if err := t.db.mergeSmallFiles(ctx); err != nil {
			return cmp.Or(t.life.Err(), err)
		}
	}
	before, err := t.snapshots.replace(ctx, next)
	if err != nil {
		return err
	}
	t.rows.unsaved.Add(-saved)
	return t.snapshots.cleanUp(ctx, before)
}
