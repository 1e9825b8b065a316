package ingest

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta/topicseal"
)

// An ingestion has ended if it had stored all records of its topic when that was deleted. Its table is then complete. A worker
// cannot tell that afterwards, so whoever deletes a topic first seals it. Without the ends of a seal, the ingestion is failing.

// hasEnded is false if a new topic has the name, since the table then lacks that one's records.
func (ps *progresses) hasEnded(d *definition) bool {
	_, isNameUsed := ps.o.Meta.View().Topic(d.Topic)
	return !isNameUsed && ps.isComplete(d)
}

// isComplete reports whether the table has every record of its deleted topic. That is true also during a pause or a replay.
func (ps *progresses) isComplete(d *definition) bool {
	view := ps.o.Meta.View()
	if _, exists := view.TopicByID(d.TopicID); exists {
		return false
	}
	ends := topicseal.Ends(view, d.TopicID)
	if len(ends) == 0 || len(d.Lost) > 0 || d.pendingRestart() != nil || d.Refills != "" {
		return false
	}
	var p progress
	if w := ps.trackingWorker(d); w != nil {
		p, _ = w.tracker.snapshot()
	} else {
		p, _ = loadProgress(view, d) // one that cannot be read is behind
	}
	for partition, end := range ends {
		if p.position(int32(partition)).Next < end {
			return false
		}
	}
	return true
}

// isIdle reports whether an ingestion has ended, and does not replay.
func (ps *progresses) isIdle(d *definition) bool { return !d.isReplaying() && ps.hasEnded(d) }

// sleepWhileEnded returns once a topic has the name again, or ctx has ended.
func (w *worker) sleepWhileEnded(ctx context.Context) error {
	for w.progresses.isIdle(w.def) {
		for _, f := range w.job.Failures() { // as from the readers that have noticed the deletion
			w.job.Report(f.Part, nil)
		}
		changes := w.o.Meta.Changes()
		if !w.progresses.isIdle(w.def) {
			break
		}
		if !w.job.Wait(ctx, idleInterval, changes) || !w.job.Wait(ctx, checkInterval, nil) {
			return ctx.Err()
		}
	}
	return nil
}
