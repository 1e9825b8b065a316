package mirrorhost

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorfetch"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

const (
	// syncInterval is how often the manager looks for changes in the source, and syncTimeout how long that may take.
	syncInterval = 5 * time.Second
	syncTimeout  = time.Minute
	// managerInterval is how often another node checks whether it has become the manager.
	managerInterval = time.Second
	// Partitions are assigned at most every assignSoon, and at least every assignLater, since a log may be reopened.
	assignSoon  = 50 * time.Millisecond
	assignLater = 2 * time.Second
)

// worker runs one version of a mirror on this node.
type worker struct {
	host   *Host
	mirror *mirrorstate.Mirror // not to be changed
	job    *supervisor.Job
	log    *slog.Logger

	// Both are nil until the worker runs, and while the mirror cannot.
	conn   atomic.Pointer[connection]
	copier atomic.Pointer[mirrorfetch.Copier]

	// turn is held by a pass of the manager or a promotion, so that older offsets are never committed after the last ones.
	turn    chan struct{}
	schemas schemaCache
	users   userCache

	reported map[string]error // the findings of the last pass by part, for keepInSync alone
}

func newWorker(h *Host, m *mirrorstate.Mirror, job *supervisor.Job) *worker {
	return &worker{host: h, mirror: m, job: job, log: job.Label("mirror", m.Name), turn: make(chan struct{}, 1)}
}

// Run copies until ctx ends.
func (w *worker) Run(ctx context.Context) error {
	conn, err := w.host.connect(w.mirror)
	if err != nil && w.mirror.Promoted { // the error's advice is for a mirror that can still be resumed
		return errors.New("the stored credentials cannot be opened, so the source is not watched; the mirror is promoted: delete it")
	}
	if err != nil {
		return err
	}
	defer conn.close()
	w.job.Report(supervisor.Whole, nil)
	limited := ratelog.New(w.log)
	copier := mirrorfetch.New(mirrorfetch.Options{
		Source: conn.source, SourceCluster: w.mirror.SourceCluster, Diverged: w.pausePartition, Log: w.log,
		Connections: conn.sourceConnections, OwesKeyCheck: w.owesKeyCheck, SetKeyCheck: w.setKeyCheck,
		Fetched: func(bytes int) { w.host.metrics.FetchedBytes.Add(float64(bytes)) },
		Failed: func(p mirrorfetch.Partition, err error) {
			w.host.metrics.Errors.Inc()
			limited.Warn("a partition cannot be mirrored; retrying", "partition", p.Log.String(), "error", err)
		},
	})
	w.conn.Store(conn)
	w.copier.Store(copier)
	var running sync.WaitGroup
	running.Go(func() { w.job.Retry(ctx, "fetching", copier.Run) })
	running.Go(func() { w.job.Retry(ctx, "assigning partitions", w.keepAssigned) })
	running.Go(func() { w.job.Retry(ctx, "following the source", w.keepInSync) })
	running.Wait()
	return nil
}

// problems describes what this node fails to copy, apart from records.
func (w *worker) problems() []string {
	var texts []string
	for _, failure := range w.job.Failures() {
		texts = append(texts, failure.Err.Error()) // findings name their part themselves
	}
	return texts
}

func (w *worker) pausePartition(ctx context.Context, p mirrorfetch.Partition, reason string) error {
	w.log.Error("a mirrored partition is paused", "partition", p.Log.String(), "reason", reason)
	return mirrorstate.UpdateTopic(ctx, w.host.options.Meta, p.Log.Topic(), p.Log.TopicID(), func(t *mirrorstate.Topic) bool {
		if t.State != partition.Mirroring || t.Paused[p.Log.Index()] != "" {
			return false
		}
		if t.Paused == nil {
			t.Paused = map[int32]string{}
		}
		t.Paused[p.Log.Index()] = reason
		return true
	})
}

// owesKeyCheck is true if the record cannot be read.
func (w *worker) owesKeyCheck(p mirrorfetch.Partition) bool {
	t, _ := mirrorstate.GetTopic(w.host.options.Meta.View(), p.Log.Topic())
	return t == nil || t.OwesKeyCheck(p.Log.Index(), p.Log.Config().CleanupPolicy.Compacts())
}

func (w *worker) setKeyCheck(ctx context.Context, p mirrorfetch.Partition, isOwed bool) error {
	log := w.host.options.Meta
	return mirrorstate.UpdateTopic(ctx, log, p.Log.Topic(), p.Log.TopicID(), func(t *mirrorstate.Topic) bool {
		if t.State != partition.Mirroring {
			return false
		}
		isNowTracked := !isOwed && p.Log.LeadsIn(p.LeaderEpoch) && t.Track(p.Log.Index())
		return t.SetKeyCheck(p.Log.Index(), p.LeaderEpoch, isOwed) || isNowTracked
	})
}

// keepAssigned gives the copier the partitions that this node leads.
func (w *worker) keepAssigned(ctx context.Context) error {
	for ctx.Err() == nil {
		changed := w.host.options.Meta.Changes()
		complete := w.assign(w.host.options.Meta.View())
		w.job.Wait(ctx, assignSoon, nil)
		if complete {
			w.job.Wait(ctx, assignLater, changed)
		}
	}
	return nil
}

func (w *worker) assign(view *meta.State) (complete bool) {
	topics, err := mirrorstate.Topics(view, w.mirror.Name)
	complete = err == nil
	var led []mirrorfetch.Partition
	var total int64
	for _, t := range topics {
		if t.State != partition.Mirroring {
			continue
		}
		total += int64(t.Partitions(view)) - int64(len(t.Paused))
		open := w.host.eachLed(t, func(log *partition.Log) {
			if t.Paused[log.Index()] == "" {
				led = append(led, copied(t, log))
			}
		})
		complete = complete && open
	}
	rate := w.mirror.Spec.BytesPerSecond
	if rate > 0 && total > 0 { // each node gets the share of its partitions
		rate = max(int64(float64(rate)*float64(len(led))/float64(total)), 1)
	}
	w.copier.Load().Assign(led, rate)
	return complete
}

func copied(t *mirrorstate.Topic, log *partition.Log) mirrorfetch.Partition {
	p := mirrorfetch.Partition{Log: log, LeaderEpoch: log.Offsets().LeaderEpoch, SourceID: t.SourceID}
	if int(log.Index()) < len(t.FirstEnds) {
		p.FirstEnd = t.FirstEnds[log.Index()]
	}
	return p
}

// keepInSync follows the source while this node is the manager.
func (w *worker) keepInSync(ctx context.Context) error {
	for ctx.Err() == nil {
		if w.host.manager(w.host.options.Meta.View()) != w.host.options.Env.NodeID {
			w.report(nil)
			w.job.Wait(ctx, managerInterval, nil)
			continue
		}
		found := w.follow(ctx)
		if ctx.Err() == nil {
			w.report(found)
		}
		w.job.Wait(ctx, syncInterval, nil)
	}
	return nil
}

// follow copies everything but records once, and returns what it could not.
func (w *worker) follow(ctx context.Context) findings {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	p := w.newPass()
	p.copies = true
	release, err := w.takeTurn(ctx)
	if err != nil {
		p.add(pending, "source", everyTopic, "waiting for a promotion: %v", err)
		return p.found
	}
	defer release()
	p.run(ctx)
	return p.found
}

// newPass returns a pass that changes nothing. The caller takes the turn before it runs it.
func (w *worker) newPass() *pass {
	return &pass{host: w.host, conn: w.conn.Load(), schemas: &w.schemas, users: &w.users}
}

// report replaces the findings of the previous pass.
func (w *worker) report(found findings) {
	current := found.byPart()
	for part := range w.reported {
		if current[part] == nil {
			w.job.Report(part, nil)
		}
	}
	for part, err := range current {
		w.job.Report(part, err)
	}
	w.reported = current
	w.host.metrics.Errors.Add(float64(len(found.withSeverity(pending))))
}

// takeTurn waits for the turn, which the caller gives back with release.
func (w *worker) takeTurn(ctx context.Context) (release func(), err error) {
	select {
	case w.turn <- struct{}{}:
		return func() { <-w.turn }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
