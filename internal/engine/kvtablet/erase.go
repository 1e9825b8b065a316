package kvtablet

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// rewriteKeys is how many keys are examined while writes wait.
const rewriteKeys = 1024

// Tombstones describes the keys that versioned deletes keep.
type Tombstones struct {
	Count int64
	// ExpireMs is when the last of them expires, in ms since 1970.
	ExpireMs int64
}

// Erase is [Tablet.Purge], and also removes the values of dropped columns and expired tombstones, from the local files too. The
// changelog must have been trimmed. It returns the tombstones that have to stay.
func (t *Tablet) Erase(ctx context.Context) (kept Tombstones, err error) {
	if err := t.local.awaitDownload(ctx); err != nil {
		return kept, err
	}
	err = t.snapshots.save(ctx, func(ctx context.Context) error {
		t.snapshots.forgetSweep()
		pass, err := t.rows.rewriteOutdated(ctx)
		if pass.hasChanged { // also if it has failed later
			t.snapshots.forgetPurge()
		}
		kept = pass.kept
		return err
	})
	if err != nil {
		return kept, err
	}
	if err := t.Purge(ctx); err != nil {
		return kept, err
	}
	return kept, t.snapshots.save(ctx, t.db.awaitFileDeletions)
}

// HasDroppedColumns reports whether a schema version has a column or field that the newest lacks.
func HasDroppedColumns(versions []arrowcast.Version) bool {
	newest := versions[len(versions)-1]
	return slices.ContainsFunc(versions, func(v arrowcast.Version) bool { return !newest.Has(v) })
}

// rewrite is one pass over all keys that changes no visible row.
type rewrite struct {
	next       []byte // the key to go on from; empty at first
	done       bool
	hasChanged bool // a stored value
	kept       Tombstones
}

// rewriteOutdated stores the rows that have a dropped column in the newest schema, and deletes the expired tombstones.
func (r *rowStore) rewriteOutdated(ctx context.Context) (rewrite, error) {
	if !r.o.Table.VersionedDeletes && !HasDroppedColumns(r.o.Versions()) {
		return rewrite{}, nil
	}
	var pass rewrite
	for !pass.done {
		if err := cmp.Or(ctx.Err(), r.rewriteSome(&pass)); err != nil {
			return pass, err
		}
		if _, full := r.activeBuffer(); full {
			if err := r.flush(ctx); err != nil {
				return pass, err
			}
		}
	}
	return pass, nil
}

// rewriteSome holds up the applier, so that no key changes between its read and its write.
func (r *rowStore) rewriteSome(pass *rewrite) error {
	r.applying.Lock()
	defer r.applying.Unlock()
	var changed []entry
	err := r.iterateFrom(r.currentRows(), func() {}, func(it *iterator) (err error) {
		changed, err = r.collectOutdated(it, pass)
		return err
	})
	if err != nil || len(changed) == 0 {
		return err
	}
	// No change of the changelog stands for the old values, so they count as replaced by the first.
	r.unpurged = 0
	pass.hasChanged = true
	for s := range r.scans {
		r.scans[s] = 0
	}
	r.addToBuffer(changed, hashKeys(changed))
	return nil
}

func (r *rowStore) collectOutdated(it *iterator, pass *rewrite) (changed []entry, _ error) {
	rows := newRowSet(r.o.Versions())
	outdated := make([]bool, len(rows.versions))
	for i, v := range rows.versions {
		outdated[i] = !rows.newest.Has(v)
	}
	nowMs := r.o.Now().UnixMilli()
	ok := it.SeekGE(pass.next)
	for n := 0; ok && n < rewriteKeys && rows.size < scanBytes; n++ {
		switch value := it.Value(); {
		case isTombstone(value) && deletedAt(value)+r.o.Table.DeleteRetentionMs < nowMs:
			changed = append(changed, entry{key: rows.copy(it.Key())})
		case isTombstone(value):
			pass.kept.Count++
			pass.kept.ExpireMs = max(pass.kept.ExpireMs, deletedAt(value)+r.o.Table.DeleteRetentionMs)
		case outdated[schemaIDOf(value)]:
			plain := rows.values.plain(value)
			value, err := rows.upgrade(plain)
			if err != nil {
				return nil, err
			}
			value = append(value, afterColumns(plain, rows.versions)...)
			changed = append(changed, entry{key: rows.copy(it.Key()), value: rows.copy(value)})
		}
		ok = it.Next()
	}
	pass.done = !ok
	if ok {
		pass.next = bytes.Clone(it.Key())
	}
	return changed, nil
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
