package view

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A checkpoint has the first offset of each bucket of a log as well as its end. When the log's start rises, a round reads the rows
// between the two starts, which the bucket stores for that, and takes them out of the view.

// wholeRows is the number of rows of its logs above which a view that has each of them is not computed in one statement.
const wholeRows = 1 << 20

// program has the fields of [planned.Program] by which steps are chosen.
type program struct {
	OnlyAdds bool                       `json:"only_adds"`
	Totals   *struct{}                  `json:"totals"`
	Joins    []json.RawMessage          `json:"joins"`
	Lookups  map[string]json.RawMessage `json:"lookups"`
}

func (p *planned) program() (known program) {
	_ = json.Unmarshal(p.Program, &known) // a round reports the error
	return known
}

// takesOutRemoved reports whether rounds can follow a log that loses old rows without reading all its others.
func (d *definition) takesOutRemoved() bool {
	return d.Planned.Kind == protocol.PlanRecompute || (d.Planned.Kind == protocol.PlanAdd && d.DropsExpired)
}

// keepsRemoved reports whether the view keeps what it has made of the rows that a source loses.
func (s situation) keepsRemoved(source observed) bool {
	return s.def.accumulates(source.table) && !s.def.DropsExpired
}

// takesSlices reports whether a round costs only the rows that it takes of a source, so that it may take any number.
func (s situation) takesSlices(source observed) bool {
	hasJoins := len(s.program.Joins)+len(s.program.Lookups) > 0
	return s.def.accumulates(source.table) || (!source.table.Keyed() && s.program.OnlyAdds && !hasJoins)
}

// canBeFilledInSlices reports whether a new view with the same plan would take all its sources in slices.
func (s situation) canBeFilledInSlices() bool {
	for _, source := range s.sources {
		if !s.takesSlices(source) {
			return false
		}
	}
	return true
}

// needsSlices reports whether a view that must be computed again is built anew for that, since one round would not do. Otherwise it
// stays the same table, and only the rows that differ are written. Totals need little memory, so they get a try.
func (s situation) needsSlices() bool {
	var rows int64
	for _, source := range s.sources {
		rows += source.since(position{})
	}
	hasFailed := s.sliceRows < sliceRows || s.last.MayLackRows
	isLarge := rows > wholeRows && s.program.Totals == nil
	return s.canBeFilledInSlices() && rows > s.sliceRows && (hasFailed || isLarge)
}

// takeOutRemoved chooses the rows that leave the view because a log has lost them. The step already has the log's new rows.
func (s situation) takeOutRemoved(p *step, name string, was position, now observed) {
	var removed int64
	isStored := true
	for b, after := range now.Buckets {
		before := was.Buckets[b]
		p.isDue = p.isDue || after.Start > before.Start
		if rows := min(after.Start, before.End) - before.Start; rows > 0 {
			removed += rows
			keptFrom, isKept := now.keptFrom[b]
			isStored = isStored && isKept && keptFrom <= before.Start
		}
	}
	if removed == 0 {
		return
	}
	isSliced := s.takesSlices(now)
	isCheaperAnew := removed > s.sliceRows && removed > now.since(position{})
	isPossible := s.def.takesOutRemoved() && isStored && !s.lacksRemoved && !s.last.MayLackRows
	if !isPossible || isCheaperAnew || (!isSliced && s.areTooMany(removed)) {
		p.restart = fmt.Sprintf("its source %q has lost old rows", name)
		return
	}
	left := removed
	if isSliced {
		left = s.sliceRows
	}
	out := position{Table: now.Table, Buckets: map[bucket]span{}}
	to := p.next.Sources[name]
	to.Buckets = maps.Clone(to.Buckets)
	for _, b := range now.sorted() {
		before, after := was.Buckets[b], now.Buckets[b]
		rows := max(min(after.Start, before.End)-before.Start, 0)
		taken := min(rows, left)
		left -= taken
		out.Buckets[b] = span{Start: before.Start, End: before.Start + taken}
		if taken == rows {
			continue
		}
		p.isPartial = true
		p.hidesSlices = s.program.Totals != nil // a maximum that is read again already lacks the later slices
		rest := span{Start: before.Start + taken, End: to.Buckets[b].End}
		if after.Start > before.End { // the new rows do not follow on those that the view still has
			rest.End = before.End
		}
		to.Buckets[b] = rest
	}
	p.hasChanges = true
	p.removed[name] = out
	p.next.Sources[name] = to
}

// hasLostRowsSince reports whether a log may have lost rows of some positions by now. A scan would then have lacked them.
func (ob *observer) hasLostRowsSince(ctx context.Context, sources map[string]observed, at moment) (bool, error) {
	logs := maps.Clone(at)
	maps.DeleteFunc(logs, func(name string, _ position) bool { return sources[name].table.Keyed() })
	if len(logs) == 0 {
		return false, nil
	}
	if err := ob.o.CatchUp(ctx); err != nil {
		return false, err
	}
	state := ob.o.Meta.View()
	for _, p := range logs {
		for b, read := range p.Buckets {
			extent, err := tablethost.ExtentOf(state, p.id(b))
			if err != nil || min(extent.Start, read.End) > read.Start {
				return true, err
			}
		}
	}
	return false, nil
}
