package wal

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
)

// checkStored runs before a group is acknowledged.
func (l *walLedger) checkStored(g *Group) {
	invariant.Check(g.trim < g.Window, "the trim offset %d covers only objects before its own, at %d", g.trim, g.Window)
	if n := len(l.objects); n > 0 {
		newest := l.objects[n-1].window
		invariant.Check(g.Window == newest+format.Window, "window %d is acknowledged right after window %d", g.Window, newest)
	}
}

// checkCommitted runs when the records up to an offset have been committed.
func (l *walLedger) checkCommitted(offset int64) {
	isAcknowledged := slices.ContainsFunc(l.objects, func(o walStored) bool { return offset <= o.last })
	invariant.Check(isAcknowledged, "the committed record at %d was acknowledged", offset)
}

// checkDeletable runs before the objects of some windows are deleted.
func (l *walLedger) checkDeletable(windows []int64) {
	for i, o := range l.objects {
		if _, isDeleted := slices.BinarySearch(windows, o.window); isDeleted {
			invariant.Check(o.lastData <= l.trim, "the records of window %d are committed before it is deleted", o.window)
			invariant.Check(o.window != l.first && i < len(l.objects)-1, "window %d is neither the first nor the newest", o.window)
		}
	}
}

// checkRun runs when a takeover has ended an epoch.
func (t *Takeover) checkRun(r Run) {
	invariant.Check(r.Trim < r.To, "the writer has not passed the fence at %d: its trim offset is %d", r.To, r.Trim)
	for i, o := range r.Objects {
		window := r.From + int64(i)*format.Window
		invariant.Check(o.Header.Start == window && o.Header.Epoch <= t.Ended, "the writer's object of window %d is recovered, not %s", window, o.Key)
	}
}
