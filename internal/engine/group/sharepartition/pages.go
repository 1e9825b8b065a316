package sharepartition

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

// Never is a time that does not come.
const Never = math.MaxInt64

// span is unfinished offsets of one page that are in the same state.
type span struct {
	sharestate.Range
	owner string // the member that holds the lock, if any
	until int64  // when the lock expires, or else when the records are due
	// wasReleased says that a member has ended the last delivery by an acknowledgement, so the records did not crash it. It is not stored.
	wasReleased bool
}

func (s span) cut(first, last int64) span {
	s.First, s.Last = max(s.First, first), min(s.Last, last)
	return s
}

// page bounds the cost of a change, in memory and in the coordinator's log.
type page struct {
	index int64
	spans []span // in order, never empty

	// The earliest until of the locked spans and of the others.
	expiry, due int64
}

// appendSpan adds a span unless it is empty, merging it with the last one if it can.
func appendSpan(spans []span, s span) []span {
	if s.Len() <= 0 {
		return spans
	}
	if n := len(spans); n > 0 {
		last := &spans[n-1]
		isAlike := last.Deliveries == s.Deliveries && last.owner == s.owner && last.until == s.until && last.wasReleased == s.wasReleased
		if isAlike && last.Failure == s.Failure && last.Last+1 == s.First {
			last.Last = s.Last
			return spans
		}
	}
	return append(spans, s)
}

// search returns the position of the page of an offset, or of the next page.
func (p *Partition) search(offset int64) (int, bool) {
	return slices.BinarySearchFunc(p.pages, offset/sharestate.PageSize, func(g *page, index int64) int { return cmp.Compare(g.index, index) })
}

// within yields the unfinished parts of a range.
func (p *Partition) within(first, last int64) iter.Seq[span] {
	return func(yield func(span) bool) {
		from, _ := p.search(first)
		for _, g := range p.pages[from:] {
			for _, s := range g.spans {
				if s.First > last || (s.Last >= first && !yield(s.cut(first, last))) {
					return
				}
			}
		}
	}
}

// update passes the unfinished parts of a range to change, which modifies them or reports that they are finished.
func (p *Partition) update(first, last int64, change func(*span) (finished bool)) {
	from, _ := p.search(first)
	to, kept := from, from
	for ; to < len(p.pages) && p.pages[to].index <= last/sharestate.PageSize; to++ {
		g, spans := p.pages[to], p.scratch[:0]
		for _, s := range g.spans {
			inside := s.cut(first, last)
			if inside.Len() <= 0 {
				spans = appendSpan(spans, s)
				continue
			}
			spans = appendSpan(spans, s.cut(s.First, inside.First-1))
			if !change(&inside) {
				spans = appendSpan(spans, inside)
			}
			spans = appendSpan(spans, s.cut(inside.Last+1, s.Last))
		}
		p.replace(g, spans)
		if len(spans) > 0 {
			p.pages[kept] = g
			kept++
		}
	}
	p.pages = slices.Delete(p.pages, kept, to)
}

// add appends a range that lies behind all others.
func (p *Partition) add(r sharestate.Range) {
	added := span{Range: r}
	if r.Failure != sharestate.NotFailed {
		added.fail(r.Failure)
	}
	for index := r.First / sharestate.PageSize; index <= r.Last/sharestate.PageSize; index++ {
		if n := len(p.pages); n == 0 || p.pages[n-1].index != index {
			p.pages = append(p.pages, &page{index: index})
		}
		g := p.pages[len(p.pages)-1]
		p.replace(g, appendSpan(append(p.scratch[:0], g.spans...), added.cut(index*sharestate.PageSize, (index+1)*sharestate.PageSize-1)))
	}
}

// replace copies spans, which are built in p.scratch, into a page, and keeps the totals.
func (p *Partition) replace(g *page, spans []span) {
	p.scratch = spans
	if slices.Equal(g.spans, spans) {
		return
	}
	for _, s := range g.spans {
		if s.owner != "" {
			p.locked -= s.Len()
		}
		if s.Failure != sharestate.NotFailed {
			p.failed -= s.Len()
		}
	}
	p.spans += len(spans) - len(g.spans)
	g.spans, g.expiry, g.due = append(g.spans[:0], spans...), Never, Never
	for _, s := range spans {
		if s.owner != "" {
			p.locked, g.expiry = p.locked+s.Len(), min(g.expiry, s.until)
		} else {
			g.due = min(g.due, s.until)
		}
		if s.Failure != sharestate.NotFailed {
			p.failed += s.Len()
		}
	}
	p.dirty[g.index] = true
}
