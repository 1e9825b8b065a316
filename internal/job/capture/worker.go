package capture

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	statusInterval = time.Second
	slotInterval   = 10 * time.Second
	// retainedStep rounds the retained WAL, so that an idle capture seldom changes the metadata.
	retainedStep = 64 << 10
	streamPart   = "stream"
	// After these times, a source counts as not answering. Its stream is silent for up to 30 s while it passes over a large transaction.
	querySilence  = 10 * time.Second
	streamSilence = 45 * time.Second
)

var errSessionEnded = errors.New("each session ends with a change that needs a new one")

// worker runs one generation of a capture: its sessions, unless it is paused, and the reports of its status.
type worker struct {
	service *Service
	def     *definition
	job     *supervisor.Job
	log     *slog.Logger

	sessionStart time.Time // used only by sessions
	isStreaming  atomic.Bool
	hasStreamed  atomic.Bool
	changed      chan struct{}
	slot         atomic.Pointer[slotReport]
	// servers are the servers of the latest session, and leftSlots has warnings about the other hosts.
	servers   atomic.Pointer[pgsource.Servers]
	leftSlots atomic.Pointer[[]string]
	// stream is the replication stream of the latest session. askedAt is nil unless watchSource waits for an answer.
	stream  atomic.Pointer[pgsource.Replication]
	askedAt atomic.Pointer[time.Time]
	// endSession ends the latest session, with its argument as the failure.
	endSession atomic.Pointer[context.CancelCauseFunc]
	// failedRequests is the count of requests when the last failed session began.
	failedRequests atomic.Int64
}

// slotReport is what the source says about the WAL that it keeps.
type slotReport struct {
	retainedBytes int64
	warnings      []string
}

func newWorker(s *Service, d *definition, job *supervisor.Job) *worker {
	w := &worker{service: s, def: d, job: job, log: job.Label("capture", d.Name), changed: make(chan struct{}, 1)}
	w.slot.Store(&slotReport{retainedBytes: -1})
	w.leftSlots.Store(new([]string))
	return w
}

// Run implements [supervisor.Worker]. The slot is watched also while no session runs, since that is when it keeps WAL.
func (w *worker) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel()
	helpers.Go(func() { w.job.Retry(ctx, "status", w.reportStatus) })
	helpers.Go(func() { w.job.Retry(ctx, "slot", w.watchSource) })
	helpers.Go(func() { w.job.Retry(ctx, "hosts", w.watchOtherHosts) })
	if w.def.Paused {
		<-ctx.Done()
	}
	for ctx.Err() == nil {
		w.job.Retry(ctx, streamPart, func(ctx context.Context) error {
			w.sessionStart = time.Now()
			return w.trySession(ctx)
		})
		if ctx.Err() == nil {
			w.failedRequests.Store(w.requestCount())
			w.job.Restarting(streamPart, errSessionEnded)
		}
	}
	return nil
}

// trySession runs a session, and notes which requests came before it if it fails or panics.
func (w *worker) trySession(ctx context.Context) error {
	asked := w.requestCount()
	hasFailed := true
	defer func() {
		if hasFailed {
			w.failedRequests.Store(asked)
		}
	}()
	running, end := context.WithCancelCause(ctx)
	defer end(nil)
	w.endSession.Store(&end)
	err := w.runSession(running)
	if running.Err() != nil && ctx.Err() == nil {
		err = context.Cause(running)
	}
	hasFailed = err != nil
	return err
}

func (w *worker) requestCount() int64 {
	var asked requests
	_, _ = jobrecord.Read(w.service.o.Meta.View(), requestsKey(w.def.Name), &asked) // a session reads them again
	return asked.Count
}

// setStreaming is called by a session that has shown to work, and by one that ends.
func (w *worker) setStreaming(isStreaming bool) {
	if isStreaming {
		w.job.Report(streamPart, nil)
		w.hasStreamed.Store(true)
	}
	if w.isStreaming.Swap(isStreaming) != isStreaming {
		supervisor.Wake(w.changed)
	}
}

// reportStatus keeps the status in the metadata, where every node can describe it.
func (w *worker) reportStatus(ctx context.Context) error {
	for {
		var saved progress
		_, _ = jobrecord.Read(w.service.o.Meta.View(), progressKey(w.def.Name), &saved) // a session reports the error
		w.job.Progress(saved.Checked.TimeMicros, false)
		slot := w.slot.Load()
		now := status{Generation: w.def.Generation, IsStreaming: w.isStreaming.Load(), RetainedBytes: slot.retainedBytes, Warnings: slices.Concat(slot.warnings, *w.leftSlots.Load())}
		if err := w.job.Failure(streamPart); err != nil {
			now.Failure = fmt.Sprintf("%.2000s", tableservice.Message(err))
			now.Requested = w.failedRequests.Load()
			now.NeedsPerson = slices.ContainsFunc(w.job.Failures(), func(f supervisor.Failure) bool { return f.Part == streamPart && needsPerson(w.job, f) })
		} else if w.isSourceSilent() {
			now.Failure = "the source has stopped answering"
			now.Requested = w.requestCount()
		}
		view := w.service.o.Meta.View()
		var earlier status
		_, _ = jobrecord.Read(view, statusKey(w.def.Name), &earlier) // one that cannot be read is replaced
		if !w.hasStreamed.Load() {
			now.inherit(earlier)
		}
		stored, exists := view.Get(statusKey(w.def.Name))
		// The key is made with the definition, so a late report does not bring it back.
		if exists && !bytes.Equal(jobrecord.Encode(now), stored.Value) {
			if _, err := jobrecord.Swap(ctx, w.service.o.Meta, statusKey(w.def.Name), stored.Version, now, nil); err != nil {
				return err
			}
			w.job.Report("status", nil)
		}
		if !w.job.Wait(ctx, statusInterval, w.changed) {
			return nil
		}
	}
}

// needsPerson is false while the source is unreachable, however long. The tables are then like a replica: behind, but right.
func needsPerson(job *supervisor.Job, f supervisor.Failure) bool {
	return !pgsource.IsUnreachable(f.Err) && tablejob.NeedsPerson(job, f)
}

// isSourceSilent notices a source that hangs, or a network that drops packets, long before a call's deadline does.
func (w *worker) isSourceSilent() bool {
	askedAt, stream := w.askedAt.Load(), w.stream.Load()
	return (askedAt != nil && time.Since(*askedAt) > querySilence) || (stream != nil && stream.Silence() > streamSilence)
}

// watchSource looks for what hurts the source: a stream that holds it up, published tables without a key, and retained WAL.
func (w *worker) watchSource(ctx context.Context) error {
	defer w.slot.Store(&slotReport{retainedBytes: -1})
	address, err := w.service.addressOf(w.def)
	if err != nil {
		return err
	}
	conns := &connections{def: w.def}
	defer conns.close()
	if err := conns.open(ctx, address); err != nil {
		return err
	}
	servers, conn, slotConn := conns.servers, conns.control, conns.slotConn()
	var measured slotReport
	var measuredAt time.Time
	var checked pgsource.Snapshot
	var warnings []string
	defer w.askedAt.Store(nil)
	for {
		w.askedAt.Store(new(time.Now()))
		if now := w.servers.Load(); now != nil && w.isStreaming.Load() && now.Stream.Endpoint() != servers.Stream.Endpoint() {
			return errors.New("the stream has moved to another host")
		}
		if err := w.leaveIfWaitedFor(ctx, slotConn, servers); err != nil {
			return err
		}
		snapshot, err := conn.Snapshot(ctx)
		if err != nil {
			return err
		}
		w.askedAt.Store(nil) // the other queries may be slow
		if !snapshot.Equal(checked) || len(warnings) > 0 {
			checked = snapshot
			warnings, err = w.unpublishKeyless(ctx, conn)
			if err != nil {
				return err
			}
		}
		if measured.retainedBytes < 0 || time.Since(measuredAt) >= slotInterval {
			measuredAt = time.Now()
			measured, err = w.measureSlot(ctx, slotConn)
			if err != nil {
				return err
			}
		}
		w.slot.Store(&slotReport{retainedBytes: measured.retainedBytes, warnings: slices.Concat(warnings, measured.warnings)})
		w.job.Report("slot", nil)
		supervisor.Wake(w.changed)
		if !w.job.Wait(ctx, keyInterval, nil) {
			return nil
		}
	}
}

// leaveIfWaitedFor ends the stream if commits or a standby's shutdown would wait until it confirms their WAL, which it does only
// every few seconds. A session sees to the shutdown of a primary itself, unless it is held up.
func (w *worker) leaveIfWaitedFor(ctx context.Context, conn *pgsource.Conn, servers pgsource.Servers) error {
	isStandby := servers.UsesStandby()
	names, err := conn.Synchronous(ctx)
	end := w.endSession.Load()
	switch {
	case end == nil:
	case err != nil && conn.IsClosed() && !isStandby && pgsource.IsShuttingDown(ctx, servers.Stream):
		time.AfterFunc(shutdownGrace, func() { (*end)(err) })
	case err != nil && conn.IsClosed(): // a shutdown ends the other connections first
		(*end)(err)
	case !isStandby && pgsource.WouldBeSynchronous(names):
		(*end)(tablejob.Lasting(errSynchronous))
	}
	return err
}

func (w *worker) measureSlot(ctx context.Context, conn *pgsource.Conn) (slotReport, error) {
	server, err := conn.Server(ctx)
	if err != nil {
		return slotReport{}, err
	}
	slot, err := conn.Slot(ctx, w.def.Slot)
	if err != nil {
		return slotReport{}, err
	}
	report := slotReport{retainedBytes: (slot.RetainedBytes + retainedStep - 1) / retainedStep * retainedStep, warnings: serverWarnings(server)}
	if !slot.Exists && !w.def.Paused { // a session is about to create it
		report.retainedBytes = -1
	}
	return report, nil
}
