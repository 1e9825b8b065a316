package capture

import (
	"slices"
	"time"
)

// maxRecheckBytes bounds the keys that a repair saves. Beyond it, the table is read once more instead.
const maxRecheckBytes = 64 << 10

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
	// Recheck has the keys of rows that came with omitted values from a key that was not compared yet.
	Recheck [][]byte `json:"recheck,omitempty"`
	Rows    int64    `json:"rows"`

	// These belong to the first pass in this session.
	writers    []string // that it waits for; nil until they are asked for
	hasWaited  bool
	sweep      *sweep
	chunkRows  int
	failures   int
	retryAfter time.Time
	// hasRechecked is set if the last chunk had keys of Recheck.
	hasRechecked bool
	// formerRows pages through the table that a rebuild replaces, after the last pass.
	formerRows *sweep
	conversion *conversion
}

// pass reads the source's rows in the order of their keys. A sweep instead reads the table's keys, to find those that the source lacks.
type pass struct {
	IsSweep bool `json:"sweep,omitempty"`
	// Partition, unless it is 0, is the only one to read.
	Partition uint32 `json:"partition,omitempty"`
	// After is the last key that was compared.
	After []string `json:"after,omitempty"`
}

func allPasses() []pass { return []pass{{}, {IsSweep: true}} }

// queue adds a pass, unless an equal one has yet to begin.
func (r *repair) queue(p pass) {
	isEqual := func(other pass) bool { return other.IsSweep == p.IsSweep && other.Partition == p.Partition }
	if len(r.Passes) == 0 || !slices.ContainsFunc(r.Passes[1:], isEqual) {
		r.Passes = append(r.Passes, p)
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
	r.Passes = r.Passes[1:]
}

// noteMove takes a change of key that omits values. They come from the old row, which may be wrong or missing.
func (r *repair) noteMove(from, to string) {
	size := len(to)
	isDoubtful := slices.ContainsFunc(r.Passes, func(p pass) bool { return !p.IsSweep })
	for i, key := range r.Recheck {
		if i >= recheckKeys && string(key) == from { // the first ones may be being read
			r.Recheck[i] = []byte(to)
			return
		}
		size += len(key)
		isDoubtful = isDoubtful || string(key) == from
	}
	switch {
	case !isDoubtful:
	case size > maxRecheckBytes:
		r.queue(pass{})
	default:
		r.Recheck = append(r.Recheck, []byte(to))
	}
}

// table is a table within a session.
type table struct {
	*tableState
	// target is nil while the table is not written.
	target *target
	// isDirty is set if the state may differ from saved.
	isDirty bool
	saved   []byte
}

func (t *table) setRepair(r *repair) {
	if t.Repair != nil {
		t.Repair.sweep.stop()
		t.Repair.formerRows.stop()
	}
	t.Repair = r
	t.isDirty = true
}

// startCopy is for an empty table, which needs no sweep.
func (t *table) startCopy() {
	t.Rewrites = rewrites{}
	t.dropSuspended()
	t.setRepair(&repair{Kind: copying, Passes: []pass{{}}})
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
		t.Suspended = t.Repair
		t.Repair = nil
	}
	if t.Repair == nil {
		t.setRepair(&repair{Kind: repairing, Reason: reason})
	}
	for _, p := range passes {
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
