package kvtablet

import (
	"bytes"
	"slices"
	"sync"
)

// timeIndex divides the keys into ranges, and has for each a time that none of its rows is older than. So an expiry reads only the
// ranges in which a row may have expired. A write lowers the bound of its range, and only a visit, which reads the range, raises it.
//
// It is in memory, and begins with one range. Visits cut that into ranges of rangeRows rows, and join those that have shrunk.
type timeIndex struct {
	mu    sync.Mutex
	field int32
	// ranges ascend, and the first begins at the empty key. It is nil while no row expires.
	ranges []timeRange
	// visitedMs is the lowest time that was noted since the current visit began, or unknownMs after a reset.
	visitedMs int64
}

// timeRange ends where the next begins.
type timeRange struct {
	from     []byte
	oldestMs int64
}

// rangeRows bounds the rows that are read for one that expires. A range takes about as many bytes of memory as one row.
const rangeRows = 256

// start makes one range of all keys.
func (x *timeIndex) start(field int32, oldestMs int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.field = field
	x.ranges = []timeRange{{oldestMs: oldestMs}}
}

// followLocked forgets the bounds if they are not those of a TTL.
func (x *timeIndex) followLocked(ttl RowTTL) {
	switch {
	case !ttl.IsSet():
		x.ranges = nil
	case x.ranges == nil || x.field != ttl.Field:
		x.field = ttl.Field
		x.ranges = []timeRange{{oldestMs: unknownMs}}
	default:
		return
	}
	x.visitedMs = unknownMs
}

// rangeOf returns the index of the range that has a key. It needs x.mu.
func (x *timeIndex) rangeOf(key []byte) int {
	at, begins := slices.BinarySearchFunc(x.ranges, key, func(r timeRange, key []byte) int { return bytes.Compare(r.from, key) })
	if begins {
		return at
	}
	return at - 1
}

// note takes entries that readers can already see, and the time of each. Without a TTL, times is nil.
func (x *timeIndex) note(ttl RowTTL, entries []entry, times []int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.followLocked(ttl)
	for i, ms := range times {
		if ms != neverMs {
			r := &x.ranges[x.rangeOf(entries[i].key)]
			r.oldestMs = min(r.oldestMs, ms)
			x.visitedMs = min(x.visitedMs, ms)
		}
	}
}

// oldest returns a time that no row is older than.
func (x *timeIndex) oldest(ttl RowTTL) int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.followLocked(ttl)
	oldestMs := neverMs
	for _, r := range x.ranges {
		oldestMs = min(oldestMs, r.oldestMs)
	}
	return oldestMs
}

// beginVisit returns the first key from one on whose range may have a row before a time. One visit runs at a time, and must create
// its iterator after this call: a row that it then misses is noted later, and so counts in endVisit.
func (x *timeIndex) beginVisit(ttl RowTTL, from []byte, cutoffMs int64) (_ []byte, found bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.followLocked(ttl)
	x.visitedMs = neverMs
	for _, r := range x.ranges[x.rangeOf(from):] {
		if r.oldestMs < cutoffMs {
			return slices.MaxFunc([][]byte{from, r.from}, bytes.Compare), true
		}
	}
	return nil, false
}

// visit is what a read of the keys in [from, to) has found.
type visit struct {
	from []byte
	// to is nil if no key follows.
	to []byte
	// first is the lowest key that it has found, or nil.
	first    []byte
	oldestMs int64
}

// endVisit replaces the ranges of the visited keys by one. That begins at its first row, so that its next visit does not step over the
// keys that were deleted before it.
func (x *timeIndex) endVisit(v visit) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.ranges == nil {
		return
	}
	start, end := x.rangeOf(v.from), len(x.ranges)
	var replacement []timeRange
	switch {
	case bytes.Compare(x.ranges[start].from, v.from) < 0: // the range keeps its keys before the visit
		start++
	case start == 0:
		replacement = append(replacement, timeRange{oldestMs: neverMs})
	}
	if v.first != nil {
		replacement = append(replacement, timeRange{from: v.first, oldestMs: min(v.oldestMs, x.visitedMs)})
	}
	if v.to != nil {
		last := x.rangeOf(v.to)
		end = last + 1
		replacement = append(replacement, timeRange{from: v.to, oldestMs: x.ranges[last].oldestMs})
	}
	x.ranges = slices.Replace(x.ranges, start, end, replacement...)
	beforeFirst := &x.ranges[x.rangeOf(v.from)]
	beforeFirst.oldestMs = min(beforeFirst.oldestMs, x.visitedMs)
}
