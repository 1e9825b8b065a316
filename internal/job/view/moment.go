package view

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/meta"
)

// A view that reaches a table through two of its sources needs both at the same offsets of that table. It stores a request with the
// table's present offsets. Each view on the way ends a round at those, and keeps a snapshot of that round while it goes on. The
// requester then reads its sources at their snapshots. So no view waits for its readers, or for their other sources.
//
// Nothing depends on a request being served. One that a view has passed, or that cannot be read any more, is replaced.

// moment has the positions of tables and views by their names.
type moment map[string]position

func (m moment) hasSameEnds(other moment) bool { return maps.EqualFunc(m, other, position.hasSameEnds) }

// snapshot is a view after a round.
type snapshot struct {
	View position `json:"view"`
	// Inputs has all that the view reads, directly or not. Release 0.6.0 recorded only the former.
	Inputs moment `json:"inputs"`
}

// published returns the state that SQL and other views read.
func (c checkpoint) published() snapshot {
	if c.LastWhole != nil {
		return *c.LastWhole
	}
	inputs := moment{}
	maps.Copy(inputs, c.Upstream)
	maps.Copy(inputs, c.Sources)
	return snapshot{View: c.View, Inputs: inputs}
}

// snapshots returns those that a checkpoint has, the latest first.
func (c checkpoint) snapshots() []snapshot { return append([]snapshot{c.published()}, c.Kept...) }

// upstreamOf returns what the views among some sources have read. agrees is false if they differ in a table.
func upstreamOf(sources map[string]observed) (upstream moment, agrees bool) {
	upstream = moment{}
	agrees = true
	for _, source := range sources {
		for name, p := range source.inputs {
			other, isKnown := upstream[name]
			direct, isDirect := sources[name]
			if (isKnown && !p.hasSameEnds(other)) || (isDirect && !p.hasSameEnds(direct.position)) {
				agrees = false
			}
			upstream[name] = position{Table: p.Table, Buckets: p.Buckets}
		}
	}
	return upstream, agrees
}

// request asks views to end a round at some offsets.
type request struct {
	Tables moment `json:"tables"`
	// Readers has each view between those tables and the requester, with the ones that it reads.
	Readers map[string][]string `json:"readers"`
	// Rounds is the number of rounds in the requester's checkpoint. Its next round ends the request.
	Rounds int64 `json:"rounds"`
	// Ms is when it was made. The oldest request is served first.
	Ms int64 `json:"ms"`

	requester meta.TableID
	stored    uint64 // the version of the key
}

// find returns the index of the first snapshot that serves the request, for the view with a name, or -1.
func (r *request) find(view string, snapshots []snapshot) int {
	return slices.IndexFunc(snapshots, func(s snapshot) bool {
		return !slices.ContainsFunc(r.Readers[view], func(table string) bool { return !s.Inputs[table].hasSameEnds(r.Tables[table]) })
	})
}

// isAheadOf reports whether the request has rows that some inputs lack.
func (r *request) isAheadOf(inputs moment) bool {
	for name, want := range r.Tables {
		if have := inputs[name]; have.Table == want.Table && want.exceeds(have) {
			return true
		}
	}
	return false
}

// isMissedBy reports whether no later round of a view with some inputs will serve the request.
func (r *request) isMissedBy(view string, inputs moment) bool {
	return slices.ContainsFunc(r.Readers[view], func(table string) bool {
		have, isKnown := inputs[table]
		want := r.Tables[table]
		return !isKnown || have.Table > want.Table || (have.Table == want.Table && have.exceeds(want))
	})
}

// readiness says whether sources can be read at the offsets of a request.
type readiness int

const (
	ready   readiness = iota
	pending           // a source view has yet to reach them
	missed
)

// apply returns the sources at the offsets of the request, if they are ready.
func (r *request) apply(sources map[string]observed) (map[string]observed, readiness) {
	result := ready
	applied := maps.Clone(sources)
	for name, source := range sources {
		want, isAffected := r.Tables[name]
		if len(r.Readers[name]) > 0 {
			found := r.find(name, source.snapshots)
			if found < 0 && r.isMissedBy(name, source.inputs) {
				return nil, missed
			}
			if found < 0 {
				result = pending
				continue
			}
			want, isAffected = source.snapshots[found].View, true
			source.inputs = source.snapshots[found].Inputs
		}
		if !isAffected {
			continue
		}
		if !source.contains(want) {
			return nil, missed
		}
		source.position = source.endingAt(want)
		applied[name] = source
	}
	if result == pending {
		return nil, pending
	}
	if _, agrees := upstreamOf(applied); !agrees {
		return nil, missed
	}
	return applied, ready
}

// keptFor returns the snapshots of the checkpoint before next that requests still need of the view with a name.
func keptFor(requests []*request, view string, before, next checkpoint) (kept []snapshot) {
	if !before.IsFilled {
		return nil
	}
	snapshots := append([]snapshot{next.published()}, before.snapshots()...)
	isNeeded := map[int]bool{}
	for _, r := range requests {
		isNeeded[r.find(view, snapshots)] = true
	}
	for i, s := range snapshots {
		if i > 0 && isNeeded[i] {
			kept = append(kept, s)
		}
	}
	return kept
}
