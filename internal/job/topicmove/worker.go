package topicmove

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

const (
	// roundTime is how long a round reads. A partition keeps up if that is enough to reach its end.
	roundTime = 2 * time.Second
	// pause is the time between two rounds, unless the metadata changes.
	pause = 100 * time.Millisecond
	// reportInterval is the least time between two reports of mere progress, for each reportPartitions that they list.
	reportInterval, reportPartitions = time.Second, 256
	// finishAtOnce is how many partitions wait for the object store and the metadata together.
	finishAtOnce = 32
)

// worker is one move on one node.
type worker struct {
	options *Options
	id      meta.TopicID
	job     *supervisor.Job
	log     *slog.Logger

	// These belong to keepCopying.
	cursors  []*cursor // in the order of the next round
	backlog  bool      // a cursor has begun since the last upload
	reported time.Time
}

// Run copies the partitions that this node leads, and takes the move's steps if it is the manager. The steps do not wait for the
// copying, so that a fence is lifted while the object store hangs.
func (w *worker) Run(ctx context.Context) error {
	var running sync.WaitGroup
	running.Go(func() { w.job.Retry(ctx, "copying", w.keepCopying) })
	running.Go(func() { w.job.Retry(ctx, "switching", w.keepStepping) })
	running.Wait()
	return nil
}

func (w *worker) keepCopying(ctx context.Context) error {
	for ctx.Err() == nil {
		changed := w.options.Meta.Changes()
		if err := w.round(ctx, w.options.Meta.View()); err != nil {
			return err
		}
		w.job.Report("copying", nil)
		w.job.Wait(ctx, pause, changed)
	}
	return nil
}

// round submits what is new in each partition, and only then waits, so that the partitions share their PUTs.
func (w *worker) round(ctx context.Context, view *meta.State) error {
	move, moving := movestate.Get(view, w.id)
	topic, exists := view.TopicByID(w.id)
	table, created := view.Table(meta.TopicTableName(w.id))
	if !moving || !exists || !created {
		return nil
	}
	w.assign(view, topic, table)
	deadline := w.job.Now().Add(roundTime)
	hasTime := func() bool { return w.job.Now().Before(deadline) }
	errs := make([]error, len(w.cursors))
	served := 0
	for i, c := range w.cursors {
		if hasTime() {
			served++
		}
		errs[i] = w.attach(c)
		if errs[i] == nil {
			errs[i] = c.submit(ctx, hasTime)
		}
	}
	if err := parallel.Each(ctx, len(w.cursors), finishAtOnce, func(i int) {
		if errs[i] == nil {
			errs[i] = supervisor.Guard(w.log, func() error { return w.cursors[i].finish(ctx, move) })
		}
	}); err != nil {
		return err
	}

	report := movestate.Report{Node: w.options.Env.NodeID, Move: move.Version, Table: table.ID}
	var copied int64
	for i, c := range w.cursors {
		if reason, diverged := errors.AsType[divergence](errs[i]); diverged {
			w.log.Warn("the move begins again", "partition", c.index, "reason", string(reason))
			w.job.Restarting(supervisor.Whole, errs[i])
			_, err := w.options.propose(ctx, meta.DropTable{Table: table.ID}) // which is refused after the switch
			return err
		}
		w.job.Report(c.part(), errs[i])
		progress := c.progress
		copied += progress.Copied
		progress.Ready = progress.Ready && errs[i] == nil
		report.Partitions = append(report.Partitions, progress)
	}
	w.job.Progress(copied, false)
	w.cursors = slices.Concat(w.cursors[served:], w.cursors[:served])
	if w.backlog && !move.Fenced && allReady(report) {
		return w.upload(ctx)
	}
	return w.publish(ctx, report)
}

// upload takes the bulk of the copy out of the write-ahead log. Otherwise producers would wait for that when the switch reopens
// the buckets.
func (w *worker) upload(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := w.options.Upload(ctx); err != nil {
		return fmt.Errorf("writing to the object store: %w", err)
	}
	w.backlog = false
	return nil
}

// assign keeps a cursor for each partition that this node leads. A new leader epoch or table gets a new one.
func (w *worker) assign(view *meta.State, topic *meta.Topic, table *meta.Table) {
	partitions := w.options.Catalog.Topic(view, topic).Partitions
	assigned := map[int32]bool{}
	w.cursors = slices.DeleteFunc(w.cursors, func(c *cursor) bool {
		p := partitions[c.index]
		assigned[c.index] = p.Leader == w.options.Env.NodeID && p.LeaderEpoch == c.leaderEpoch && table.ID == c.table
		if !assigned[c.index] {
			w.job.Report(c.part(), nil)
		}
		return !assigned[c.index]
	})
	for i, p := range partitions {
		if p.Leader == w.options.Env.NodeID && !assigned[int32(i)] {
			w.cursors = append(w.cursors, newCursor(table.ID, int32(i), p.LeaderEpoch))
			w.backlog = true
		}
	}
}

var errEnded = errors.New("the move has ended")

// attach gives a cursor its log and its tablet. It does not wait.
func (w *worker) attach(c *cursor) error {
	log, err := w.options.Partition(w.id, c.index)
	if err != nil {
		return err
	}
	at := log.Offsets()
	c.progress.Total = max(at.LogEnd-at.LogStart, c.progress.Copied) // known before the tablet opens
	noWait, cancel := context.WithCancel(context.Background())
	cancel()
	opened, err := w.options.Tablet(noWait, meta.BucketID{Table: c.table, Partition: meta.NoPartition, Bucket: c.index})
	if errors.Is(err, context.Canceled) {
		return errors.New("its copy in the object store is not open yet")
	}
	if err != nil {
		return err
	}
	if _, moving := movestate.Get(w.options.Meta.View(), w.id); !moving { // both may be serving clients by now
		return errEnded
	}
	c.attach(log, opened)
	return nil
}

// publish stores a report. Mere progress waits for its interval, since every node applies each report.
func (w *worker) publish(ctx context.Context, report movestate.Report) error {
	if len(report.Partitions) == 0 {
		return nil
	}
	slices.SortFunc(report.Partitions, func(a, b movestate.Partition) int { return int(a.Index - b.Index) })
	if failures := w.job.Failures(); len(failures) > 0 {
		report.Problem = fmt.Sprintf("%.500s", failures[0].Error())
	}
	command := report.Save(w.id)
	view := w.options.Meta.View()
	stored, _ := view.Get(command.Key)
	if bytes.Equal(stored.Value, command.Value) {
		return nil
	}
	wasReady := slices.ContainsFunc(movestate.Reports(view, w.id), func(r movestate.Report) bool {
		return r.Node == report.Node && r.Move == report.Move && allReady(r)
	})
	interval := reportInterval * time.Duration(1+len(report.Partitions)/reportPartitions)
	if urgent := allReady(report) && !wasReady; !urgent && w.job.Now().Sub(w.reported) < interval {
		return nil
	}
	w.reported = w.job.Now()
	results, err := w.options.propose(ctx, command)
	if err != nil {
		return err
	}
	return results[0].Err()
}

func allReady(r movestate.Report) bool {
	return !slices.ContainsFunc(r.Partitions, func(p movestate.Partition) bool { return !p.Ready })
}
