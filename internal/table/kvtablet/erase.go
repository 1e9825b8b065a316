package kvtablet

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const (
	// rewriteKeys is how many keys are examined while writes wait.
	rewriteKeys = 1024
	deletePoll  = 10 * time.Millisecond
)

// Tombstones describes the keys that versioned deletes keep.
type Tombstones struct {
	Count int64
	// ExpireMs is when the last of them expires, in ms since 1970.
	ExpireMs int64
}

// Erase is [Tablet.Purge], and also removes the values of dropped columns and expired tombstones, from the local files too. The
// changelog must have been trimmed. It returns the tombstones that have to stay.
func (t *Tablet) Erase(ctx context.Context) (kept Tombstones, err error) {
	if err := t.awaitDownload(ctx); err != nil {
		return kept, err
	}
	err = t.save(ctx, func(ctx context.Context) (err error) {
		t.swept = false // so that Purge lists the objects
		kept, err = t.rewriteOutdated(ctx)
		return err
	})
	if err != nil {
		return kept, err
	}
	if err := t.Purge(ctx); err != nil {
		return kept, err
	}
	return kept, t.save(ctx, t.awaitFileDeletions)
}

// HasDroppedColumns reports whether a schema version has a column or field that the newest lacks.
func HasDroppedColumns(versions []arrowcast.Version) bool {
	newest := versions[len(versions)-1]
	return slices.ContainsFunc(versions, func(v arrowcast.Version) bool { return !newest.Has(v) })
}

// rewrite is one pass over all keys that changes no visible row.
type rewrite struct {
	next []byte // the key to go on from; empty at first
	done bool
	kept Tombstones
}

// rewriteOutdated stores the rows that have a dropped column in the newest schema, and deletes the expired tombstones.
func (t *Tablet) rewriteOutdated(ctx context.Context) (Tombstones, error) {
	if !t.o.Table.VersionedDeletes && !HasDroppedColumns(t.o.Versions()) {
		return Tombstones{}, nil
	}
	var r rewrite
	for !r.done {
		if err := cmp.Or(ctx.Err(), t.rewriteSome(&r)); err != nil {
			return r.kept, err
		}
		if _, full := t.activeBuffer(); full {
			if err := t.flush(ctx); err != nil {
				return r.kept, err
			}
		}
	}
	return r.kept, nil
}

// rewriteSome holds up the applier, so that no key changes between its read and its write.
func (t *Tablet) rewriteSome(r *rewrite) error {
	t.applying.Lock()
	defer t.applying.Unlock()
	var changed []entry
	err := t.iterateFrom(t.currentRows(), func() {}, func(it *iterator) (err error) {
		changed, err = t.collectOutdated(it, r)
		return err
	})
	if err != nil || len(changed) == 0 {
		return err
	}
	// No change of the changelog stands for the old values, so they count as replaced by the first.
	t.unpurged = 0
	t.manifest.Purged = 0
	for s := range t.scans {
		t.scans[s] = 0
	}
	t.addToBuffer(changed, hashKeys(changed))
	return nil
}

func (t *Tablet) collectOutdated(it *iterator, r *rewrite) (changed []entry, _ error) {
	rows := newRowSet(t.o.Versions())
	outdated := make([]bool, len(rows.versions))
	for i, v := range rows.versions {
		outdated[i] = !rows.newest.Has(v)
	}
	nowMs := t.o.Now().UnixMilli()
	ok := it.SeekGE(r.next)
	for n := 0; ok && n < rewriteKeys && rows.size < scanBytes; n++ {
		switch value := it.Value(); {
		case isTombstone(value) && deletedAt(value)+t.o.Table.DeleteRetentionMs < nowMs:
			changed = append(changed, entry{key: rows.copy(it.Key())})
		case isTombstone(value):
			r.kept.Count++
			r.kept.ExpireMs = max(r.kept.ExpireMs, deletedAt(value)+t.o.Table.DeleteRetentionMs)
		case outdated[schemaIDOf(value)]:
			value, err := rows.upgrade(rows.values.plain(value))
			if err != nil {
				return nil, err
			}
			changed = append(changed, entry{key: rows.copy(it.Key()), value: rows.copy(value)})
		}
		ok = it.Next()
	}
	r.done = !ok
	if ok {
		r.next = bytes.Clone(it.Key())
	}
	return changed, nil
}

// awaitFileDeletions waits until Pebble has removed the files that compactions have replaced, which it does in the background.
func (t *Tablet) awaitFileDeletions(ctx context.Context) error {
	for {
		if tables := t.db.Metrics().Table; tables.ObsoleteCount == 0 && tables.ZombieCount == 0 {
			return nil
		}
		if err := backoff.Sleep(ctx, deletePoll); err != nil {
			return err
		}
	}
}

// DiscardUnused removes the local copies of the snapshots of all tablets that are not open, which otherwise stay for [KeepTime].
func (e *Env) DiscardUnused() error {
	k := e.kept
	k.mu.Lock()
	defer k.mu.Unlock()
	for name, timer := range k.unused {
		if err := k.fs.RemoveAll(k.fs.PathJoin(k.dir, name)); err != nil {
			return err
		}
		timer.Stop()
		delete(k.unused, name)
	}
	return nil
}
