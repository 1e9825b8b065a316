package kvtablet

import (
	"context"
	"encoding/json"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

// savedTimes is what the manifest of a table with a row TTL has of the times of the rows.
type savedTimes struct {
	// No row at Offset is older than OldestMs, by Field. Offset is not below that of the snapshot.
	Offset   int64 `json:"offset"`
	Field    int32 `json:"field"`
	OldestMs int64 `json:"oldest_ms"`
	// Undated is rowStore.undated.
	Undated writeTime `json:"undated"`
}

// startTimes is part of startAt. The replay then notes every later change.
func (r *rowStore) startTimes(m manifest) {
	var undated writeTime
	switch {
	case m.Offset == 0:
		r.times.start(r.o.RowTTL().Field, neverMs)
	case m.Times != nil:
		r.times.start(m.Times.Field, m.Times.OldestMs)
		undated = m.Times.Undated
	default:
		undated = newWriteTime(r.o.Log.Summary().MaxTimestamp, r.o.Now())
	}
	r.undated.Store(&undated)
}

// dateRows returns the entries of an update as they are stored and, with a TTL, the time of each. Only the applier calls it.
func (r *rowStore) dateRows(ttl RowTTL, entries []entry, commitMs int64) (_ []entry, times []int64) {
	now := r.o.Now()
	written := newWriteTime(commitMs, now)
	if ttl.storesWriteTimes() && commitMs > 0 {
		entries = withWriteTime(entries, written)
	} else {
		before := r.undated.Load()
		r.undated.Store(&writeTime{CommitMs: max(before.CommitMs, written.CommitMs), SeenMs: max(before.SeenMs, written.SeenMs)})
	}
	if !ttl.IsSet() {
		return entries, nil
	}
	reader := r.newTimeReader(ttl.Field, now)
	times = make([]int64, len(entries))
	for i, e := range entries {
		var err error
		if times[i], err = reader.timeOf(e.value); err != nil {
			times[i] = unknownMs // so that an expiry reports the error
		}
	}
	return entries, times
}

// timesToSave returns nil without a TTL. It needs r.applying.
func (r *rowStore) timesToSave() *savedTimes {
	ttl := r.o.RowTTL()
	if !ttl.IsSet() {
		return nil
	}
	return &savedTimes{Offset: r.applied, Field: ttl.Field, OldestMs: r.times.oldest(ttl), Undated: *r.undated.Load()}
}

// saveTimes brings the times in the manifest up to date, without a snapshot if it can. It must be called within save.
func (t *Tablet) saveTimes(ctx context.Context) error {
	t.rows.applying.RLock()
	times := t.rows.timesToSave()
	t.rows.applying.RUnlock()
	switch saved := t.snapshots.manifest.Times; {
	case times == nil, saved != nil && *saved == *times:
		return nil
	case t.snapshots.unsettled: // the stored manifest may have other rows than this tablet began with
		return t.snapshot(ctx)
	}
	return t.snapshots.updateManifest(ctx, func(stored *manifest) error {
		stored.Times = times
		return nil
	})
}

// MayHaveExpiredRows is [Tablet.MayHaveExpired] for a closed bucket whose changelog ends at an offset, and has its manifest under a key.
func MayHaveExpiredRows(store logtablet.Store, manifestKey string, offset int64, ttl RowTTL, now time.Time) bool {
	if !ttl.IsSet() || offset == 0 {
		return false
	}
	var m manifest
	text, _ := store.Get(manifestKey)
	switch {
	case json.Unmarshal(text, &m) != nil:
		return true
	case m.Empty && m.Offset == offset:
		return false
	case m.Times == nil || m.Times.Offset != offset || m.Times.Field != ttl.Field:
		return true
	}
	return m.Times.OldestMs < ttl.cutoffMs(now)
}
