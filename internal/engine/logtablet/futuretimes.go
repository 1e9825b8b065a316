package logtablet

import (
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
)

// Commit times never decrease along a log. After a clock was far ahead, every new batch therefore gets the same time in the future,
// which says nothing of its age. So the tablet notes where its log ended at which time, and lets rows and writers age from then.
//
// The notes count only while the newest commit time lies in the future. If it is the present clock that is wrong, by being behind,
// they are dropped when it returns, and the commit times count again.

// sighting says that the rows below Offset existed at Ms, in ms since 1970.
type sighting struct {
	Offset int64 `json:"o"`
	Ms     int64 `json:"t"`
}

// sightings rise in offset and time.
type sightings []sighting

// agePrecision keeps a year of sightings to a few hundred. Rows expire late by at most their retention divided by it.
const agePrecision = 8

func isFuture(ms, nowMs int64) bool { return ms > nowMs+clock.MaxLead.Milliseconds() }

// with returns the sightings and a newer one. Where they lie close together for their age, it drops one, whose rows then age from the next.
func (s sightings) with(newest sighting) sightings {
	all := append(slices.Clip(s), newest)
	kept := all[:1:1]
	for i := 1; i < len(all); i++ {
		if i == len(all)-1 || all[i+1].Ms-kept[len(kept)-1].Ms > (newest.Ms-all[i+1].Ms)/agePrecision {
			kept = append(kept, all[i])
		}
	}
	return kept
}

// offsetBefore returns an offset below which all rows existed before a time.
func (s sightings) offsetBefore(ms int64) (offset int64) {
	for _, seen := range s {
		if seen.Ms < ms {
			offset = seen.Offset
		}
	}
	return offset
}

// firstSeen returns when the row at an offset is first known to have existed, or 0.
func (s sightings) firstSeen(offset int64) int64 {
	for _, seen := range s {
		if seen.Offset > offset {
			return seen.Ms
		}
	}
	return 0
}

// noteEndLocked brings the sightings up to date.
func (t *Tablet) noteEndLocked(now time.Time) {
	newest := sighting{Offset: t.LogEnd(), Ms: now.UnixMilli()}
	if !isFuture(t.maxTimestamp, newest.Ms) {
		t.sightings = nil
		return
	}
	if n := len(t.sightings); n == 0 || (newest.Offset > t.sightings[n-1].Offset && newest.Ms > t.sightings[n-1].Ms) {
		t.sightings = t.sightings.with(newest)
	}
}

// hasUnsavedSightings reports whether rows would age from another time after reopening.
func (t *Tablet) hasUnsavedSightings() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.noteEndLocked(t.o.Now())
	return !slices.Equal(t.sightings, t.savedSightings)
}

// OldestMs returns the time from which the oldest retained row ages, or an earlier one. It is in ms since 1970.
func (s Summary) OldestMs(now time.Time) int64 {
	if isFuture(s.MinTimestamp, now.UnixMilli()) {
		return s.firstSeenMs
	}
	return s.MinTimestamp
}

// StoredOffsetOlderThan returns an offset below which all rows are older than ageMs, by the sightings in a log's writer snapshot. It is 0 unless
// the log's commit times lie in the future.
func StoredOffsetOlderThan(store Store, key string, ageMs, nowMs int64) int64 {
	value, version := store.Get(key)
	if version == 0 {
		return 0
	}
	s, err := decodeSnapshot(value)
	if err != nil || !isFuture(s.MaxTimestamp, nowMs) { // opening the log reports the error
		return 0
	}
	return s.Sightings.offsetBefore(nowMs - ageMs)
}
