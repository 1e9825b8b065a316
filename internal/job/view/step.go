package view

import (
	"fmt"
	"maps"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// step is the way from a checkpoint to the present. Choosing it needs no I/O.
type step struct {
	// next is the checkpoint after the round, except for the view's own position.
	next checkpoint
	// from has the positions after which the sources' changes are read.
	from map[string]position
	// removed has the offsets of each log whose rows leave the view.
	removed map[string]position
	// difference is set if the round takes the rows that a statement has changed, and no others.
	difference *differenceRead
	// isDue is false if nothing has changed, and hasChanges if only the checkpoint needs to.
	isDue, hasChanges bool
	// isPartial says that a source has more rows than the round takes.
	isPartial bool
	// hidesSlices says that the view after such a round must not be read.
	hidesSlices bool
	// hasFailingRows says that the source has rows which earlier rounds have passed over.
	hasFailingRows bool
	// restart, unless empty, says why the changes cannot bring the view up to date.
	restart string
	// lost, unless empty, names a source that has lost rows which the view has not read.
	lost string
	// former is set if the round takes the rows of the view that this one replaces, and none of the sources.
	former *input
}

// situation is what a step is chosen by.
type situation struct {
	def     *definition
	program program
	last    checkpoint
	view    observed
	sources map[string]observed
	// unseen is how long ago the view was last known to have all rows.
	unseen time.Duration
	// hasExpired says that the view has rows which it should have dropped, because a node of release 0.10.0 has run it.
	hasExpired bool
	// lacksRemoved says that a round could not take out the rows which a log has lost.
	lacksRemoved bool
	// statement is set if the view has read all rows of a table that a statement has replaced, and cannot be computed again.
	statement *statement
	// sliceRows bounds the new rows of a log in one round, and the removed ones.
	sliceRows int64
}

// maxChanges is the number of changes above which a round reads the current rows instead, since it holds the changes in memory.
const maxChanges = 2 << 20

func (s situation) step() step {
	p := step{next: s.last, from: map[string]position{}, removed: map[string]position{}}
	p.next.Sources = moment{}
	p.next.Repairs = s.def.Repairs
	p.next.Skips = s.def.Skips
	if s.last.Repairs != s.def.Repairs {
		p.restart = "a source was repaired"
	}
	if s.hasExpired {
		p.restart = "it has rows that have expired"
	}
	for b, now := range s.view.Buckets {
		was := s.last.View.Buckets[b]
		p.hasChanges = p.hasChanges || now.End != was.End
		if now.End < was.End || now.Start > was.End {
			p.restart = "the view's own log no longer has its last changes"
		}
	}
	for name, now := range s.sources {
		s.addSource(&p, name, now)
	}
	p.hasChanges = p.hasChanges || p.restart != "" || !s.last.IsFilled
	p.isDue = p.isDue || p.hasChanges || s.last.Skips != s.def.Skips
	if p.restart != "" {
		p.isPartial = false
		p.lost = ""
		p.difference = nil
		p.hasFailingRows = false
		p.next.forgetHistory()
		for name, now := range s.sources {
			p.next.Sources[name] = now.position
		}
	}
	p.next.IsFilled = s.last.IsFilled || !p.isPartial
	s.addUpstream(&p)
	return p
}

// addUpstream records what the source views have read. That can change while their rows do not, and the view's readers need it.
func (s situation) addUpstream(p *step) {
	upstream, agrees := upstreamOf(s.sources)
	p.isDue = p.isDue || !agrees || !upstream.hasSameEnds(s.last.Upstream)
	p.next.Upstream = upstream
	p.next.LastWhole = nil
	if p.isPartial && len(upstream) > 0 {
		p.next.Upstream = nil
	}
	if p.isPartial && s.last.IsFilled && (len(upstream) > 0 || p.hidesSlices || s.hasNewStatement()) {
		p.next.LastWhole = new(s.last.published())
	}
}

// hasNewStatement reports whether a source has got a statement of several batches since the view's published state.
func (s situation) hasNewStatement() bool {
	published := s.last.published().Inputs
	for name, now := range s.sources {
		if now.LastCommit != published[name].LastCommit {
			return true
		}
	}
	return false
}

func (s situation) addSource(p *step, name string, now observed) {
	was, isKnown := s.last.Sources[name]
	p.from[name] = was
	p.next.Sources[name] = now.position
	switch {
	case s.statement != nil:
		s.takeStatement(p, name)
		return
	case !isKnown && s.takesSlices(now):
		was = now.position
		was.Buckets = map[bucket]span{}
		for b, first := range now.Buckets {
			was.Buckets[b] = span{Start: first.Start, End: first.Start}
		}
	case !isKnown:
		p.restart = "it has had no round yet"
		return
	case was.Table != now.Table:
		p.restart = fmt.Sprintf("its source %q was rebuilt", name)
		return
	case was.Columns.Values != now.Columns.Values && (!s.last.Outlives || !keepsValues(now.table, s.def.Planned.Columns[name], was.Columns)):
		p.restart = fmt.Sprintf("a column of its source %q was changed", name)
		return
	case was.Columns != now.Columns: // the round finds out whether the plan still fits
		p.hasChanges = true
	}
	for b, before := range was.Buckets {
		after, exists := now.Buckets[b]
		switch {
		case !exists:
			s.dropBucket(p, name, now, was.id(b), before)
		case after.End < before.End:
			p.restart = fmt.Sprintf("its source %q was restored to an earlier state", name)
		case now.table.Keyed() && after.hasNoRows(now.table) && !before.hasNoRows(now.table): // which cannot be told once it is dropped
			p.isDue = true
		}
	}
	if s.takesSlices(now) {
		s.takeSlice(p, name, was, now)
	} else {
		s.takeAll(p, name, was, now)
	}
	switch {
	case s.keepsRemoved(now):
		s.keepRemoved(p, name, was, now)
	case !now.table.Keyed():
		s.takeOutRemoved(p, name, was, now)
	}
}

// takeAll chooses all changes of a source.
func (s situation) takeAll(p *step, name string, was position, now observed) {
	from := position{Table: now.Table, Buckets: map[bucket]span{}}
	for b, after := range now.Buckets {
		before := was.Buckets[b]
		from.Buckets[b] = span{End: max(before.End, after.Start)}
		p.hasChanges = p.hasChanges || after.End > before.End
		if now.table.Keyed() && after.Start > before.End {
			p.restart = fmt.Sprintf("its source %q was trimmed", name)
		}
	}
	p.from[name] = from
	if s.areTooMany(now.since(was)) {
		p.restart = fmt.Sprintf("its source %q has had many changes", name)
	}
}

// areTooMany reports whether one round cannot hold a number of changes.
func (s situation) areTooMany(changes int64) bool {
	return changes > max(maxChanges, s.sliceRows) || (s.sliceRows < sliceRows && changes > s.sliceRows)
}

// dropBucket takes a partition that is gone as expired if it was empty or the table has a retention, unless a user has dropped its rows.
func (s situation) dropBucket(p *step, name string, now observed, id meta.BucketID, before span) {
	p.isDue = true
	isEmpty := before.hasNoRows(now.table)
	if isEmpty && !s.keepsRemoved(now) { // the view has none of its rows
		return
	}
	retentionMs := now.table.Options.RetentionMs
	mayHaveExpired := retentionMs > 0 || isEmpty
	if !s.keepsRemoved(now) || !mayHaveExpired || s.def.wasDropped(id) {
		p.restart = fmt.Sprintf("a partition of its source %q was dropped", name)
		return
	}
	p.next.Outlives = p.next.Outlives || before.End > 0
	if !s.last.IsHeld && retentionMs > 0 && s.unseen.Milliseconds() >= retentionMs { // it may have got rows since
		s.lose(p, name)
	}
}

// keepRemoved notes the rows that a log has lost, for a view that keeps what it has made of them.
func (s situation) keepRemoved(p *step, name string, was position, now observed) {
	for b, after := range now.Buckets {
		before := was.Buckets[b]
		if after.Start > before.Start {
			p.isDue = true
			p.next.Outlives = p.next.Outlives || before.End > before.Start
		}
		if after.Start > before.End {
			s.lose(p, name)
		}
	}
	if s.last.Skips != s.def.Skips {
		p.next.Failing = 0
	}
	p.hasFailingRows = p.next.Failing > 0 && !now.isReplaced()
	p.isDue = p.isDue || p.hasFailingRows
}

// lose notes lost rows that the view should keep, unless a user has accepted that, or the view was never complete.
func (s situation) lose(p *step, name string) {
	if s.last.IsFilled && s.last.Skips == s.def.Skips {
		p.lost = name
	}
}

// takeSlice chooses the next rows of a log.
func (s situation) takeSlice(p *step, name string, was position, now observed) {
	from := position{Table: now.Table, Buckets: map[bucket]span{}}
	to := now.position
	to.Buckets = maps.Clone(now.Buckets)
	left := s.sliceRows
	hasTotalsToPublish := s.program.Totals != nil && s.last.IsFilled && s.hasNewStatement()
	if rows := now.since(was); hasTotalsToPublish && !s.areTooMany(rows) { // the changelog would have the totals after each slice
		left = rows
	}
	for _, b := range now.sorted() {
		before, after := was.Buckets[b], now.Buckets[b]
		first := max(before.End, after.Start)
		taken := max(min(after.End-first, left), 0)
		left -= taken
		from.Buckets[b] = span{End: first}
		to.Buckets[b] = span{Start: after.Start, End: first + taken}
		p.hasChanges = p.hasChanges || taken > 0
		p.isPartial = p.isPartial || first+taken < after.End
	}
	p.from[name] = from
	p.next.Sources[name] = to
}

// isFull reports whether the round computes the view from all rows.
func (p step) isFull(d *definition) bool {
	return p.restart != "" || d.Planned.Kind == protocol.PlanFull
}
