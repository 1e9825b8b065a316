package kvtablet

import (
	"cmp"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

const replayBytes = 8 << 20

func (t *Tablet) recover(ctx context.Context) error {
	if err := t.snapshots.claimManifest(ctx); err != nil {
		return err
	}
	err := t.restore(ctx)
	if errors.Is(err, logtablet.ErrDataLoss) && t.o.Log.LogStart() == 0 {
		t.o.Env.log.Warn("rebuilding a primary-key bucket from its changelog", "error", err)
		t.snapshots.startOver(manifest{})
		err = t.restore(ctx)
	}
	err = cmp.Or(err, t.snapshots.checkOffset())
	var fallback *Copy
	if errors.Is(err, logtablet.ErrDataLoss) && t.o.Fallback != nil {
		fallback = t.o.Fallback
		t.o.Env.log.Warn("restoring a primary-key bucket from a copy of its rows", "offset", fallback.Offset, "error", err)
		t.snapshots.startOver(manifest{Offset: fallback.Offset, Purged: fallback.Offset, Rows: new(int64)})
		err = cmp.Or(t.restore(ctx), t.snapshots.checkOffset())
	}
	if err != nil {
		return err
	}
	t.snapshots.countSnapshotBytes()
	t.o.Env.suspects.Delete(t.o.Name)
	if err := t.db.open(t.rows.usualBufferBytes()); err != nil {
		return err
	}
	t.rows.startAt(t.snapshots.manifest)
	if fallback == nil {
		return t.changelog.replay(ctx)
	}
	if err := t.rows.load(ctx, fallback); err != nil {
		return err
	}
	if err := t.changelog.replay(ctx); err != nil {
		return err
	}
	return t.snapshots.save(ctx, t.snapshot)
}

func (t *Tablet) restore(ctx context.Context) error {
	files, err := t.snapshots.loadFiles(ctx)
	if err != nil {
		return err
	}
	return t.local.restore(ctx, files, t.mustVerifyFirst())
}

// mustVerifyFirst is true for a read-only tablet, because nothing keeps the next leader from deleting the snapshot's objects.
func (t *Tablet) mustVerifyFirst() bool {
	_, isSuspect := t.o.Env.suspects.Load(t.o.Name)
	return isSuspect || t.o.VerifyFirst || t.o.ReadOnly || t.o.Fallback != nil || t.snapshots.checkOffset() != nil
}

// noteSuspect makes the next open verify all files first, if they or the disk have failed this tablet. Only an open can rebuild the
// rows from the changelog, or keep the bucket offline.
func (t *Tablet) noteSuspect() {
	cause := context.Cause(t.life.ctx)
	if !errors.Is(cause, errUnusableFile) && !pebble.IsCorruptionError(cause) {
		return
	}
	stored, _, err := t.snapshots.storedManifest()
	if err == nil && stored.LeaderEpoch == t.o.Log.LeaderEpoch() { // a later leader may have deleted the files
		t.o.Env.suspects.Store(t.o.Name, true)
	}
}
