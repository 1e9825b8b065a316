package ingest

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// An ingestion has ended if it had stored all records of its topic when that was deleted. Its table is then complete. A worker
// cannot tell that afterwards, so whoever deletes a topic first notes where it ends. Without that note, the ingestion is failing.

// The delay of a deletion is at most noteEndsTimeout, and noteEndsTimeoutEach more for each ingestion.
const (
	noteEndsTimeout     = 5 * time.Second
	noteEndsTimeoutEach = 20 * time.Millisecond
)

// NoteTopicEnds must run just before topics are deleted. It needs no rights, and only logs its failures. Like the deletion,
// it goes on after ctx has ended.
func (s *Service) NoteTopicEnds(ctx context.Context, topics []meta.TopicID) {
	if s.o.Meta.View().Level() < meta.LevelRelease0120 {
		return
	}
	x := s.definitions.index()
	var readers []*definition
	for _, topic := range topics {
		readers = append(readers, x.byTopic[topic]...)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), noteEndsTimeout+time.Duration(len(readers))*noteEndsTimeoutEach)
	defer cancel()
	var notes errgroup.Group
	notes.SetLimit(concurrentCalls)
	for _, d := range readers {
		notes.Go(func() error { return s.noteEnds(ctx, d) })
	}
	if err := notes.Wait(); err != nil {
		s.o.Log.Warn("an ingestion will not know whether it has stored all records of its deleted topic", "error", err)
	}
}

// noteChangelogEnds is [Service.NoteTopicEnds] for a table that is about to be dropped.
func (s *Service) noteChangelogEnds(ctx context.Context, t *tablecatalog.Table) {
	if changelog, exists := changelogmap.Find(s.o.Meta.View(), t.Name, t.ID); exists {
		s.NoteTopicEnds(ctx, []meta.TopicID{changelog.Topic()})
	}
}

func (s *Service) noteEnds(ctx context.Context, known *definition) error {
	if known.Refills != "" {
		return nil
	}
	ends := s.progresses.backlogOf(ctx, known).acknowledged
	if slices.Contains(ends, -1) {
		ends = nil // which also removes those of a deletion that has failed
	}
	return jobrecord.RetryConflicts(func() error {
		d, err := loadDefinition(s.o.Meta.View(), known.Name)
		if err != nil || d.TopicID != known.TopicID || slices.Equal(d.TopicEnds, ends) {
			return err
		}
		d.TopicEnds = ends
		return s.definitions.store(ctx, d)
	})
}

// hasEnded is false if a new topic has the name, since the table then lacks that one's records.
func (ps *progresses) hasEnded(d *definition) bool {
	_, isNameUsed := ps.o.Meta.View().Topic(d.Topic)
	return !isNameUsed && ps.isComplete(d)
}

// isComplete reports whether the table has every record of its deleted topic. That is true also during a pause or a replay.
func (ps *progresses) isComplete(d *definition) bool {
	if len(d.TopicEnds) == 0 || len(d.Lost) > 0 || d.pendingRestart() != nil {
		return false
	}
	view := ps.o.Meta.View()
	if _, exists := view.TopicByID(d.TopicID); exists {
		return false
	}
	var p progress
	if w := ps.trackingWorker(d); w != nil {
		p, _ = w.tracker.snapshot()
	} else {
		p, _ = loadProgress(view, d) // one that cannot be read is behind
	}
	for partition, end := range d.TopicEnds {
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
