package capture

import (
	"context"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// emptySweeps is how often in a row a new file that is empty starts a sweep. Rows may have been streamed into the first
// without another description of the relation, but not into the second.
const emptySweeps = 2

// rewrites has the relations of a table, by OID, whose new file the catalog does not explain. There, VACUUM FULL looks like
// two changes that the stream omits: being unlogged for a while, and the truncation of a partition that is published through its root.
type rewrites struct {
	// Pending has those that are yet to be sampled, with a horizon from the time of their former file.
	Pending map[uint32]pgsource.Horizon `json:"pending,omitempty"`
	// IsLocked is set if a lock has kept one from being sampled.
	IsLocked bool `json:"locked,omitempty"`
	// Empty counts the empty samples since the stream last described the relation, up to emptySweeps+1.
	Empty map[uint32]int `json:"empty,omitempty"`
}

// add keeps the oldest horizon, so that a VACUUM FULL cannot hide an earlier rewrite.
func (r *rewrites) add(oid uint32, horizon pgsource.Horizon) {
	if r.Pending == nil {
		r.Pending = map[uint32]pgsource.Horizon{}
	}
	if earlier, exists := r.Pending[oid]; !exists || horizon < earlier {
		r.Pending[oid] = horizon
	}
}

func (r *rewrites) forget(oid uint32) {
	delete(r.Pending, oid)
	delete(r.Empty, oid)
}

// sampleRewrites must directly follow a check of the catalog.
func (w *catalogWatcher) sampleRewrites(ctx context.Context, t *table) error {
	r := &t.Rewrites
	if t.target == nil || (len(r.Pending) == 0 && !r.IsLocked) {
		return nil
	}
	r.IsLocked = false
	t.isDirty = true
	for _, oid := range slices.Sorted(maps.Keys(r.Pending)) {
		sample, err := w.conns.control.Sample(ctx, t.Shape.Source, oid, r.Pending[oid])
		switch {
		case err == nil:
			t.takeSample(oid, sample)
		case w.conns.control.IsClosed():
			return err
		case pgsource.IsLocked(err):
			r.IsLocked = true
			return nil
		default:
			w.log.Warn("a rewritten table could not be sampled, so it is repaired", "table", t.Name, "error", err)
			t.takeSample(oid, pgsource.Sample{})
		}
	}
	return nil
}

// takeSample repairs a relation with a new file, unless it has kept its rows or has had none.
func (t *table) takeSample(oid uint32, sample pgsource.Sample) {
	const reason = "its source was truncated or rewritten"
	r := &t.Rewrites
	timesEmpty := r.Empty[oid]
	delete(r.Pending, oid)
	if !sample.IsEmpty {
		t.noteRows(oid)
	}
	switch {
	case sample.HasOlderRow:
	case sample.IsEmpty:
		if timesEmpty < emptySweeps {
			t.repairSome(reason, pass{IsSweep: true})
		}
		if r.Empty == nil {
			r.Empty = map[uint32]int{}
		}
		r.Empty[oid] = min(timesEmpty, emptySweeps) + 1
	case oid == t.Shape.Source.OID:
		t.repairSome(reason, allPasses()...)
	default:
		t.repairSome(reason, pass{Partition: oid}, pass{IsSweep: true})
	}
}

// noteRows is called when a relation may have had rows. It makes up for the sweeps that were left out while the relation seemed
// to stay empty: the stream is older than the samples, so it may bring rows that are gone already.
func (t *table) noteRows(oid uint32) {
	timesEmpty := t.Rewrites.Empty[oid]
	if timesEmpty == 0 {
		return
	}
	delete(t.Rewrites.Empty, oid)
	t.isDirty = true
	if timesEmpty > emptySweeps {
		t.repairSome("its source may have been truncated", pass{IsSweep: true})
	}
}
