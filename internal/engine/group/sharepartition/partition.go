// Package sharepartition tracks which records of one partition the members of a share group hold, have finished, or must wait for.
// It has no clock and does no I/O. Times are milliseconds of the caller's clock, and at least 0.
package sharepartition

import (
	"maps"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

// Limits are the settings of a group that apply to each of its partitions.
type Limits struct {
	LockMs     int64 // how long a member may hold a record
	Deliveries int16 // after which an unaccepted record has failed
	Locks      int64 // records held at once, beyond which no further batch is handed out
}

// MaxSpans bounds the memory of a partition. With that many unfinished ranges, such as scheduled batches, it stops reading ahead.
const MaxSpans = 250_000

// Partition is for one goroutine at a time.
type Partition struct {
	// Limits may be changed between calls.
	Limits Limits

	next    int64
	pages   []*page // in order
	dirty   map[int64]bool
	locked  int64
	failed  int64
	spans   int
	scratch []span
}

// New restores a valid state. No record is locked, and when records are due is found out by reading them again. Offsets from
// logEnd on are forgotten, because new records will get them.
func New(s sharestate.State, logEnd int64) *Partition {
	p := &Partition{next: min(s.Next, logEnd), dirty: map[int64]bool{}}
	for _, index := range slices.Sorted(maps.Keys(s.Pages)) {
		for _, r := range s.Pages[index] {
			p.add(r)
		}
	}
	clear(p.dirty)
	p.update(logEnd, math.MaxInt64, finish)
	return p
}

func finish(*span) bool { return true }

// TakeChange returns what has changed since the last call. A delivery in progress is not counted, so that a failure of the server
// never uses up a record's last attempt.
func (p *Partition) TakeChange() sharestate.State {
	change := sharestate.State{Next: p.next, Pages: make(map[int64][]sharestate.Range, len(p.dirty))}
	for index := range p.dirty {
		var ranges []sharestate.Range
		for s := range p.within(index*sharestate.PageSize, (index+1)*sharestate.PageSize-1) {
			if s.owner != "" {
				s.Deliveries--
			}
			ranges = appendRange(ranges, s.Range)
		}
		change.Pages[index] = ranges
	}
	clear(p.dirty)
	return change
}

func appendRange(ranges []sharestate.Range, r sharestate.Range) []sharestate.Range {
	if n := len(ranges); n > 0 && ranges[n-1].Last+1 == r.First && ranges[n-1].Deliveries == r.Deliveries && ranges[n-1].Failure == r.Failure {
		ranges[n-1].Last = r.Last
		return ranges
	}
	return append(ranges, r)
}

// Start returns the first unfinished offset.
func (p *Partition) Start() int64 {
	if len(p.pages) == 0 {
		return p.next
	}
	return p.pages[0].spans[0].First
}

// Full reports whether no more records may be locked.
func (p *Partition) Full() bool { return p.locked >= p.Limits.Locks }

// Available returns the first offsets, at or after from, that may be acquired now. Those that were never looked at have no end.
func (p *Partition) Available(from, now int64) (first, last int64, ok bool) {
	if p.Full() {
		return 0, 0, false
	}
	at, _ := p.search(from)
	for _, g := range p.pages[at:] {
		if g.due > now {
			continue
		}
		for _, s := range g.spans {
			if s.Last >= from && s.owner == "" && s.until <= now {
				return max(s.First, from), s.Last, true
			}
		}
	}
	return p.next, math.MaxInt64 - 1, p.spans < MaxSpans
}

// NextEvent returns the first time after now at which a lock expires or records become due, or [Never].
func (p *Partition) NextEvent(now int64) int64 {
	at := int64(Never)
	for _, g := range p.pages {
		for _, t := range [...]int64{g.expiry, g.due} {
			if t > now {
				at = min(at, t)
			}
		}
	}
	return at
}

// track makes the offsets up to last known, as unfinished.
func (p *Partition) track(last int64) {
	if last >= p.next {
		p.add(sharestate.Range{First: p.next, Last: last})
		p.next = last + 1
	}
}

// Skip finishes offsets that have nothing to deliver: gaps, markers, aborted and deleted records. Locked ones stay with their
// member, and failed ones stay too. It reports whether anything changed.
func (p *Partition) Skip(first, last int64) (changed bool) {
	if first > last {
		return false
	}
	p.track(first - 1)
	p.update(first, last, func(s *span) bool {
		changed = changed || s.isFree()
		return s.isFree()
	})
	changed, p.next = changed || last >= p.next, max(p.next, last+1)
	return changed
}

// Defer keeps offsets from being acquired before they are due. Later offsets are not held up.
func (p *Partition) Defer(first, last, due int64) {
	p.track(last)
	p.update(first, last, func(s *span) bool {
		if s.isFree() {
			s.until = due
		}
		return false
	})
}

// Acquire locks up to limit of the offsets of a range that nobody holds. It appends them to acquired and returns their number.
func (p *Partition) Acquire(acquired *[]sharestate.Range, member string, first, last, limit, now int64) (n int64) {
	p.track(last)
	for s := range p.within(first, last) {
		if !s.isFree() {
			continue
		}
		n += s.Len()
		if n >= limit {
			last, n = s.Last-(n-limit), limit
			break
		}
	}
	p.update(first, last, func(s *span) bool {
		if s.isFree() {
			s.owner, s.until, s.Deliveries = member, now+p.Limits.LockMs, s.Deliveries+1
			s.wasReleased = false
			*acquired = appendRange(*acquired, s.Range)
		}
		return false
	})
	return n
}

// LastAttempt returns the first offset of a range that nobody holds, has failed repeatedly, and has one delivery left. mayCrash says
// that its last delivery is not known to have ended with an acknowledgement.
func (p *Partition) LastAttempt(first, last int64) (offset int64, mayCrash, ok bool) {
	for s := range p.within(first, last) {
		if s.isFree() && s.Deliveries >= max(2, p.Limits.Deliveries-1) {
			return s.First, !s.wasReleased, true
		}
	}
	return 0, false, false
}

// Holds reports whether a member has a lock that has not run out.
func (p *Partition) Holds(member string, now int64) bool {
	isHeld := func(s span) bool { return s.owner == member && s.until > now }
	return slices.ContainsFunc(p.pages, func(g *page) bool { return g.expiry != Never && slices.ContainsFunc(g.spans, isHeld) })
}

// release ends a delivery that was not accepted.
func (p *Partition) release(s *span) {
	s.owner, s.until = "", 0
	if s.Deliveries >= p.Limits.Deliveries {
		s.fail(sharestate.Exhausted)
	}
}

// Expire releases the records whose lock has run out, and reports whether there were any.
func (p *Partition) Expire(now int64) bool {
	return p.releaseIf(now, func(s *span) bool { return s.until <= now })
}

// ReleaseAll releases the records of a member, and reports whether there were any.
func (p *Partition) ReleaseAll(member string) bool {
	return p.releaseIf(Never-1, func(s *span) bool { return s.owner == member })
}

func (p *Partition) releaseIf(expiresBy int64, chosen func(*span) bool) bool {
	before := p.locked
	for i := len(p.pages) - 1; i >= 0 && p.locked > 0; i-- { // backwards, because update may remove the page
		if g := p.pages[i]; g.expiry <= expiresBy {
			p.update(g.index*sharestate.PageSize, (g.index+1)*sharestate.PageSize-1, func(s *span) bool {
				if s.owner != "" && chosen(s) {
					p.release(s)
				}
				return false
			})
		}
	}
	return p.locked < before
}
