package capture

import (
	"log/slog"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxRecheckBytes bounds the keys that a repair saves. Beyond it, the table is read once more instead.
const maxRecheckBytes = 64 << 10

// recheckKeys are worth a chunk while a pass is running.
const recheckKeys = 64

type repairKind string

const (
	copying   repairKind = "copy"
	repairing repairKind = "repair"
	verifying repairKind = "verify"
)

// repair is the work that is left until a table is known to equal its source.
type repair struct {
	Kind   repairKind `json:"kind"`
	Reason string     `json:"reason,omitempty"`
	// Waiting says what holds it up.
	Waiting string `json:"waiting,omitempty"`
	Passes  []pass `json:"passes"`
	// Recheck has the keys of rows that came with omitted values, and that the pass may not meet.
	Recheck [][]byte `json:"recheck,omitempty"`
	Rows    int64    `json:"rows"`
	// Refill comes before the passes and rechecks. It is nil if the rows come from the source.
	Refill *refill `json:"refill,omitempty"`

	// These belong to the first pass in this session.
	writers   []string // that it waits for; nil until they are asked for
	hasWaited bool
	// hasMarker is set once a standby has replayed all that the pass has waited for.
	hasMarker    bool
	sweep        *sweep
	census       *census
	hasRestarted bool
	// wasInterrupted is set once DDL has ended a census. The next keeps the table's lock, so that frequent DDL cannot keep it from ending.
	wasInterrupted bool
	chunkRows      int
	failures       int
	retryAfter     time.Time
	// hasRechecked is set if the last chunk had keys of Recheck.
	hasRechecked bool
	// rechecking is the number of those keys that may be being read, and recheckRows that of the next such chunk.
	rechecking, recheckRows int
	// streamed is nil, or has the only keys that the table can have beyond the pass's place.
	streamed map[string]bool
	// formerRows pages through the table that a rebuild replaces, in a refill and after the last pass.
	formerRows *sweep
	conversion *conversion
}

// pass reads the source's rows, in physical order if it can. A sweep instead reads the table's keys, to find those that the source lacks.
type pass struct {
	IsSweep bool `json:"sweep,omitempty"`
	// Partition, unless it is 0, is the only one to read.
	Partition uint32 `json:"partition,omitempty"`
	// Place is after the last row that was compared. The pass ends at Until, unless that is zero.
	Place pgsource.Place `json:"place,omitzero"`
	Until pgsource.Place `json:"until,omitzero"`
	// IsByKey asks for the order of the keys, which costs the source more, but which no update or rewrite changes.
	IsByKey bool `json:"by_key,omitempty"`
	// After is the last key that was compared in that order, or the last hash of a multiset.
	After []string `json:"after,omitempty"`
}

func allPasses() []pass { return []pass{{}, {IsSweep: true}} }

func (p pass) isPhysical() bool { return !p.IsSweep && !p.IsByKey && p.After == nil }
func (p pass) hasBegun() bool   { return p.After != nil || p.Place != pgsource.Place{} }
func (p pass) isPartial() bool  { return p.Until != pgsource.Place{} }

// isQueued reports whether a pass that reads as much has yet to begin.
func (r *repair) isQueued(p pass) bool {
	return len(r.Passes) > 0 && slices.ContainsFunc(r.Passes[1:], func(other pass) bool {
		return other.IsSweep == p.IsSweep && other.Partition == p.Partition && other.IsByKey == p.IsByKey && !other.isPartial()
	})
}

func (r *repair) queue(p pass) {
	if !r.isQueued(p) {
		r.Passes = append(r.Passes, p)
	}
}

// restartRelation is called when the rows of the relation at the place have moved. A second time, the pass changes to the order of the
// keys, so that frequent rewrites cannot keep it from ending.
func (r *repair) restartRelation() {
	if len(r.Passes) == 0 || !r.Passes[0].isPhysical() {
		return
	}
	r.streamed = nil
	p := &r.Passes[0]
	p.Place = pgsource.Place{Relation: p.Place.Relation}
	p.IsByKey = r.hasRestarted
	r.hasRestarted = true
}

// isReadingAll reports whether the running pass goes through the whole source in physical order.
func (r *repair) isReadingAll() bool {
	return !r.isRefilling() && len(r.Passes) > 0 && r.Passes[0].isPhysical() && r.Passes[0].Partition == 0
}

// rereadCompared lets the running pass go on to the last row that there is now, and then reads what it has passed again.
func (r *repair) rereadCompared() {
	p := &r.Passes[0]
	p.Until = pgsource.Place{}
	p.Place.Pages = 0
	if p.hasBegun() {
		again := pass{Until: p.Place}
		r.Passes = slices.DeleteFunc(r.Passes, pass.isPartial)
		r.queue(again)
	}
}

// isRecheckNext lets rechecks and passes take turns, so that frequent changes of keys cannot hold a pass up.
func (r *repair) isRecheckNext() bool {
	return len(r.Passes) == 0 || (len(r.Recheck) >= recheckKeys && !r.hasRechecked)
}

// finishPass goes on to the next one.
func (r *repair) finishPass() {
	r.sweep.stop()
	r.sweep = nil
	r.writers = nil
	r.hasWaited = false
	r.hasMarker = false
	r.hasRestarted = false
	r.wasInterrupted = false
	r.chunkRows = 0
	r.streamed = nil
	r.stopCensus()
	r.Passes = r.Passes[1:]
}

// noteStreamed may be called on nil.
func (r *repair) noteStreamed(l *layout, c *change) {
	const maxKeys = 1 << 14
	switch {
	case r == nil || r.streamed == nil:
	case len(r.streamed) == maxKeys:
		r.streamed = nil
	default:
		r.streamed[l.keyOf(c.row)] = true
	}
}

// markNew spares the first pass of a copy the lookups of keys that the table cannot have.
func (r *repair) markNew(c *chunk) {
	if r.streamed == nil {
		return
	}
	for i := range c.entries {
		c.entries[i].isNew = !r.streamed[c.entries[i].key]
	}
}

// noteMove takes a change of key that omits values. They come from the old row, which may be wrong or missing.
func (r *repair) noteMove(from, to string) {
	size := len(to)
	isDoubtful := slices.ContainsFunc(r.Passes, func(p pass) bool { return !p.IsSweep })
	for i, key := range r.Recheck {
		if i >= max(recheckKeys, r.rechecking) && string(key) == from { // the first ones may be being read
			r.Recheck[i] = []byte(to)
			return
		}
		size += len(key)
		isDoubtful = isDoubtful || string(key) == from
	}
	switch {
	case !isDoubtful:
	case size > maxRecheckBytes:
		r.queue(pass{IsByKey: true})
	default:
		r.Recheck = append(r.Recheck, []byte(to))
	}
}

// noteUpdate takes an update that omits values. It may have moved the row to where a pass in physical order has been, or will not go.
// r may be nil.
func (r *repair) noteUpdate(key string, isReading bool) {
	if r == nil || len(r.Passes) == 0 || !r.Passes[0].isPhysical() || r.isQueued(pass{IsByKey: true}) {
		return
	}
	isKnown := func(other []byte) bool { return string(other) == key }
	if (isReading || r.Passes[0].hasBegun()) && !slices.ContainsFunc(r.Recheck, isKnown) {
		r.noteMove(key, key)
	}
}

// table is a table within a session.
type table struct {
	*tableState
	// target is nil while the table is not written.
	target *target
	// reading is nil unless a chunk is on its way.
	reading *reading
	labels  sentLabels
	// These are from before the last review: whether it was being copied, and the refill for its new shape, or nil.
	wasCopying bool
	refill     *refill
	// isDirty is set if the state may differ from saved.
	isDirty bool
	saved   []byte
}

func (t *table) setRepair(r *repair) {
	if t.Repair != nil {
		t.Repair.sweep.stop()
		t.Repair.formerRows.stop()
		t.Repair.stopCensus()
	}
	t.Repair = r
	t.isDirty = true
}

// startCopy is for an empty table, which needs no sweep.
func (t *table) startCopy() {
	t.Rewrites = rewrites{}
	t.dropSuspended()
	t.setRepair(&repair{Kind: copying, Passes: []pass{{}}, streamed: map[string]bool{}})
}

// isCopying reports whether the table that is written has yet to be complete for the first time.
func (t *tableState) isCopying() bool { return t.Repair != nil && t.Repair.Kind == copying }

// repairAll starts from the first row again, since what was compared so far may be wrong by now.
func (t *table) repairAll(reason string) {
	r := &repair{Kind: repairing, Reason: reason, Passes: allPasses()}
	if t.isCopying() || t.Former != nil { // a staged table must not be swapped in
		r.Kind = copying
	}
	t.Rewrites = rewrites{}
	t.dropSuspended()
	t.setRepair(r)
}

func (t *table) stopUntilNextCheck(log *slog.Logger, reason string) {
	if t.Stopped != reason {
		log.Warn("a captured table is stopped", "table", t.Name)
	}
	t.repairAll("it was stopped")
	t.Stopped = reason
	t.StoppedIn = 0
	t.target = nil
}

func (t *table) dropSuspended() {
	if t.Suspended != nil {
		t.Suspended.sweep.stop()
	}
	t.Suspended = nil
}

// repairSome lets a running repair finish first and a verification go on afterwards, so that frequent changes of partitions
// cannot keep either from ever ending.
func (t *table) repairSome(reason string, passes ...pass) {
	if t.Repair != nil && t.Repair.Kind == verifying {
		t.Repair.stopCensus()
		t.Suspended = t.Repair
		t.Repair = nil
	}
	if t.Repair == nil {
		t.setRepair(&repair{Kind: repairing, Reason: reason})
	}
	for _, p := range passes {
		if t.Repair.isRefillOnly() {
			t.Repair.Reason = reason
		}
		t.Repair.queue(p)
	}
	t.isDirty = true
}

// startVerification begins one that was asked for, or that a repair has interrupted.
func (t *table) startVerification() {
	if t.Repair != nil || t.Former != nil || t.Verification == nil || t.Verification.Done {
		return
	}
	if t.Suspended != nil {
		t.setRepair(t.Suspended)
		t.Suspended = nil
		return
	}
	restarted := *t.Verification // a round may still add to the former one
	restarted.Rows = 0
	restarted.Differing = 0
	restarted.Examples = nil
	t.Verification = &restarted
	t.setRepair(&repair{Kind: verifying, Passes: allPasses()})
}

// requestVerification replaces a verification that is running, whose client then gets the result of this one.
func (t *table) requestVerification(request verifyRequest) {
	if t.Verification != nil && !t.Verification.Done {
		request.Repair = request.Repair || t.Verification.Repair
	}
	if t.Repair != nil && t.Repair.Kind == verifying {
		t.setRepair(nil)
	}
	t.dropSuspended()
	t.Verification = &protocol.Verification{Request: request.Request, Repair: request.Repair}
	t.isDirty = true
}
