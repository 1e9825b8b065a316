package meta

import (
	"github.com/tidemark-io/tidemark/internal/base/clock"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

// RewindClock sets the log's clock back to the time of its entry, if it is more than a minute ahead of that. No object is newer than
// the clock afterwards, and each reservation keeps the time that it had left. The times at which topics and tables were created or
// dropped stay, since nothing ages by them. Result: the step in ms in Count.
type RewindClock struct{}

// Type returns 26.
func (RewindClock) Type() uint8 { return numRewindClock }

func (RewindClock) encode(*writer) {}

func (RewindClock) apply(t *transition) Result {
	fromMs, toMs := t.next.clockMs, t.nowMs
	if fromMs-toMs <= clock.MaxLead.Milliseconds() {
		return Result{}
	}
	rewound := func(ms int64) int64 { return min(ms, toMs+max(ms-fromMs, 0)) }
	before := t.next
	t.next.clockMs = toMs
	for id, deadlineMs := range treeAll(before.prepared) {
		t.next.prepared = treeSet(t.next.prepared, id, rewound(deadlineMs))
	}
	for seq, d := range treeAll(before.destroyed) {
		d.MarkedMs = rewound(d.MarkedMs)
		t.next.destroyed = treeSet(t.next.destroyed, seq, d)
	}
	for id, o := range treeAll(before.objects) {
		if o.DataMs > toMs {
			changed := &catalog.StreamObjectState{StreamObject: o.StreamObject, DataMs: toMs}
			t.next.objects = treeSet(t.next.objects, id, changed)
			t.replacePart(o.Stream, o.End, part{object: o, start: o.Start}, part{object: changed, start: o.Start})
		}
	}
	for _, set := range treeAll(before.sets) {
		if max(set.CommittedMs, set.DataMs) > toMs {
			t.rewindSet(set, toMs)
		}
	}
	return Result{Count: uint64(fromMs - toMs)}
}

func (t *transition) rewindSet(set setRow, toMs int64) {
	changed := *set.StreamSetState
	changed.CommittedMs = min(set.CommittedMs, toMs)
	changed.DataMs = min(set.DataMs, toMs)
	t.next.sets = treeSet(t.next.sets, set.Object, setRow{StreamSetState: &changed, streams: set.streams})
	for _, r := range set.Ranges {
		t.replacePart(r.Stream, r.End, part{set: set.StreamSetState, start: r.Start}, part{set: &changed, start: r.Start})
	}
}

// replacePart changes nothing unless the stream still has the old part.
func (t *transition) replacePart(id catalog.StreamID, end int64, old, changed part) {
	row, exists := treeGet(t.next.streams, id)
	if !exists {
		return
	}
	if found, _ := treeGet(row.parts, end); found == old {
		t.addPart(id, end, changed)
	}
}
