package streamhost

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	streamcatalog "github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/objstore"
)

// Every node of a cluster probes the object store, and reports in the metadata when it fails. The other nodes then probe at once, and
// answer the report if they succeed. Without an answer the outage is everyone's and nothing moves: the metadata lease is also the
// controller's, which disk topics need. With one, the node withdraws: it stops its engine and leaves the lease to others, which
// take over its WAL and its buckets. It keeps serving disk topics throughout.
//
// A probe usually only asks for the stores' marks. It also writes, reads and lists while one of the node's calls has raised a doubt, and
// whenever it answers a report or ends one. A slow node reports that too, and fails its probes once another has answered many times faster.
const (
	probeInterval = 2 * time.Second
	// retryInterval replaces probeInterval until a probe succeeds. The probes overlap, so one slow request or dead connection is no outage.
	retryInterval = 500 * time.Millisecond
	probeTimeout  = 4 * time.Second
	// minOutage is the shortest outage for which a node withdraws. A longer session timeout replaces it.
	minOutage = 3 * time.Second
	// An outage is reported after two thirds of that time, and at the latest after maxReportDelay.
	maxReportDelay = 5 * time.Second
	// maxConfirmation outlasts the few seconds by which nodes differ in noticing that an outage has ended.
	maxConfirmation = 10 * time.Second
	// flappingWindow is how long after its return a node is slow to withdraw again.
	flappingWindow = time.Minute
	// leasePause is how long the lease is left to others. Every probe renews or ends the pause.
	leasePause = time.Minute
	// reportTimeout bounds the calls to the metadata store after one probe.
	reportTimeout = 5 * time.Second
)

// ErrWithdrawn is the error of work that needs the store on a node that has withdrawn. Another node can do it.
var ErrWithdrawn = errors.New("this node cannot reach the object store, and has left its buckets to other nodes")

var errNoAnswer = errors.New("it does not answer")

// accessMonitor is the state of [Host.monitorAccess].
type accessMonitor struct {
	host                       *Host
	reportAfter, withdrawAfter time.Duration
	returned                   time.Time // when the last withdrawal ended
	slowSince                  time.Time // the first of a series of slow probes, or zero
}

// outage is a series of probes without a success. Its times count retries, so a pause of the process adds nothing.
type outage struct {
	cause    error
	length   time.Duration
	answered time.Duration // the length from which another node is known to reach the store, or 0
}

// monitorAccess probes the store until life ends, once it is in use.
func (s *Host) monitorAccess(life context.Context) {
	if !s.await(life, func(view *meta.State) bool { return (view.Clustered() || s.monitorAlone) && StoreInUse(view) }) {
		return
	}
	timeout := max(s.sessionTimeout, minOutage)
	m := accessMonitor{host: s, reportAfter: min(timeout*2/3, maxReportDelay), withdrawAfter: timeout}
	for life.Err() == nil {
		if !s.log.View().Clustered() && !s.isInDoubt() { // nobody else needs to know that an idle node reaches the store
			_ = backoff.Sleep(life, probeInterval) // the loop's condition checks
			continue
		}
		probe := m.probeUntilReached(life)
		if probe == nil {
			return
		}
		m.update(life, func(ctx context.Context) error { return m.reached(ctx, *probe) })
		s.deleteTestObjects(life)
		pause, cancel := context.WithTimeout(life, probeInterval)
		s.await(pause, func(view *meta.State) bool { return view.Index() > probe.before.Index() && m.owesAnswer(view) })
		cancel()
	}
}

// probeUntilReached returns a successful probe, or nil if life ends first.
func (m *accessMonitor) probeUntilReached(life context.Context) *probeResult {
	s := m.host
	var probes sync.WaitGroup
	var passed atomic.Pointer[probeResult]
	var cause atomic.Pointer[error]
	var running atomic.Int32
	cause.Store(&errNoAnswer)
	probing, stop := context.WithCancel(life)
	defer stop()
	probe := func() {
		defer running.Add(-1)
		result, err := m.probe(probing)
		if err != nil {
			cause.Store(&err)
			if s.withdrawal.stalled(0) != nil { // in a full store, the tests' objects could keep the space that the WAL has freed
				probes.Go(func() { s.deleteTestObjects(life) })
			}
			return
		}
		passed.Store(&result)
		stop()
	}
	// A second probe helps if the first has met a dead connection. If the store is slow, it would only add to its load.
	probeAgain := func() {
		if s.answersQuickly(probing) {
			running.Add(1)
			probe()
		}
	}
	for o := new(outage); probing.Err() == nil; o.length += retryInterval {
		switch {
		case running.Load() == 0:
			running.Add(1)
			probes.Go(probe)
		case s.areStoresOpen(): // probes that must open the store take turns, so overlapping ones would each have too little time left
			probes.Go(probeAgain)
		}
		if o.length >= m.reportAfter {
			o.cause = *cause.Load()
			m.update(life, func(ctx context.Context) error { return m.failed(ctx, o) })
		}
		if errors.Is(o.cause, ErrWALStore) {
			m.update(life, func(ctx context.Context) error { return s.closeWithoutWALStore(ctx, life) })
		}
		_ = backoff.Sleep(probing, retryInterval) // the loop's condition checks
	}
	probes.Wait()
	return passed.Load()
}

func (s *Host) answersQuickly(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, slowCall)
	defer cancel()
	return s.checkMarks(ctx) == nil
}

func (s *Host) areStoresOpen() bool {
	return s.reached.Load() != nil && (s.openWAL == nil || s.walStore() != nil)
}

// update acts on the result of a probe. What fails is repeated after the next one.
func (m *accessMonitor) update(life context.Context, act func(context.Context) error) {
	ctx, cancel := context.WithTimeout(life, reportTimeout)
	defer cancel()
	if err := act(ctx); err != nil && life.Err() == nil {
		m.host.logger.Debug("the node cannot report its access to the object store", "error", err)
	}
}

// owesAnswer reports whether a node has reported a failure or slowness since this one last said that it reaches the store.
func (m *accessMonitor) owesAnswer(view *meta.State) bool {
	for node := range view.Nodes() {
		other := placement.StoreReportOf(view, node.ID)
		if since := max(other.FailingSince, other.SlowSince); since > 0 && since >= m.report().ReachedAfter {
			return true
		}
	}
	return false
}

// confirmation returns how long the node must go on failing after another has answered its report. That is as long as the answer
// took, because a late answer means that the store was slow or away for the other node too.
func (m *accessMonitor) confirmation(o *outage) time.Duration {
	if time.Since(m.returned) < flappingWindow {
		return maxConfirmation
	}
	return min(o.answered-m.reportAfter, maxConfirmation)
}

// reached follows a successful probe.
func (m *accessMonitor) reached(ctx context.Context, probe probeResult) error {
	s := m.host
	if s.accessProblem.get() != "" {
		s.accessProblem.set("")
		s.logger.Info("the object store can be reached again")
	}
	isSlow := m.noteSpeed(probe.took)
	if !probe.before.Clustered() {
		return nil
	}
	m.leaveLease(false, nil)
	if err := m.reclaim(ctx, m.reportAfterProbe(probe, isSlow)); err != nil {
		return err
	}
	if s.withdrawal.active() {
		m.returned = time.Now()
		s.withdrawal.end()
	}
	return nil
}

// failed follows a probe of a store that has been failing for a while.
func (m *accessMonitor) failed(ctx context.Context, o *outage) error {
	s := m.host
	if s.accessProblem.get() == "" {
		s.logger.Warn("the object store cannot be reached", "error", o.cause)
	}
	s.UploadSoon() // the WAL store may be lost, and a withdrawal discards the engine
	s.accessProblem.set(fmt.Sprintf("this node cannot reach the object store: %v", o.cause))
	if !s.log.View().Clustered() {
		return nil
	}
	report := m.report()
	if !report.Failing() {
		report = placement.StoreReport{FailingSince: s.log.View().Index(), SlowSince: report.SlowSince}
	}
	alone := m.othersReach(ctx, report.FailingSince, o.cause)
	if !alone {
		o.answered = 0
	} else if o.answered == 0 {
		o.answered = o.length
	}
	if alone && o.length >= max(m.withdrawAfter, o.answered+m.confirmation(o)) {
		report.Withdrawn = true
	}
	m.leaveLease(alone && report.Withdrawn, o)
	if !report.Withdrawn {
		return m.publish(ctx, report)
	}
	if s.withdrawal.begin() {
		s.logger.Warn("other nodes reach the object store: they take over this node's buckets until it does too")
	}
	report.WALEpoch = -1
	if alone {
		report.WALEpoch = s.logOf(streamcatalog.NodeID(s.member.Node()))
	}
	if report.WALEpoch >= 0 {
		s.member.Lend()
		return m.publish(ctx, report)
	}
	return m.reclaim(ctx, report) // the WAL is taken over, or no node can do that now
}

// reclaim gives the node an epoch of its own again, which it needs for producer ids, for an engine and to be the controller. The
// report, which offers no WAL, comes first: a takeover that began afterwards would fence the node.
func (m *accessMonitor) reclaim(ctx context.Context, report placement.StoreReport) error {
	if err := m.publish(ctx, report); err != nil {
		return err
	}
	return m.host.member.Reclaim(ctx)
}

// othersReach reports whether a live node has done what failed here after a metadata index, and has not failed since.
func (m *accessMonitor) othersReach(ctx context.Context, index uint64, cause error) bool {
	if errors.Is(cause, errWALStalled) { // this node's probes pass too, so those of the others prove nothing
		return false
	}
	_, needsFullProbe := errors.AsType[*testError](cause)
	return m.anyLiveReport(ctx, func(other placement.StoreReport) bool {
		return other.ReachedAfter > index && (other.ProbeMs > 0 || !needsFullProbe)
	})
}

// leaveLease keeps this node from holding the metadata lease, or lets it again.
func (m *accessMonitor) leaveLease(leave bool, o *outage) {
	s := m.host
	if leave {
		held := s.log.Leads()
		s.log.Resign(leasePause)
		if tell := s.tell().LeaseLeft; held && tell != nil {
			tell(LeaseLeftEvent{Err: o.cause, Failing: o.length, Pause: leasePause})
		}
	} else if s.failsAlone.Load() {
		s.log.Candidate()
	}
	s.failsAlone.Store(leave)
}

// IsUnreachable reports whether the node has found that it cannot use the object store. It does no I/O.
func (s *Host) IsUnreachable() bool { return s.storeProblem.get() != "" || s.accessProblem.get() != "" }

// Health returns an error while the node has withdrawn and other nodes reach the store. An outage of all is no fault of this one.
func (s *Host) Health() error {
	if s.failsAlone.Load() {
		return ErrWithdrawn
	}
	return nil
}

func (m *accessMonitor) report() placement.StoreReport {
	return placement.StoreReportOf(m.host.log.View(), m.host.member.Node())
}

func (m *accessMonitor) publish(ctx context.Context, report placement.StoreReport) error {
	if report == m.report() {
		return nil
	}
	_, err := m.host.log.Do(ctx, report.Command(m.host.member.Node()))
	return err
}

// checkMarks asks for the objects by which the cluster knows its stores. It waits for a store to be opened, but not for an engine to start.
func (s *Host) checkMarks(ctx context.Context) error {
	if err := s.reachWAL(ctx); err != nil {
		return err
	}
	if err := s.checkAttachable(); err != nil {
		return err
	}
	if store := s.reached.Load(); store != nil {
		return s.checkMark(ctx, *store)
	}
	return s.reach(ctx)
}

// isSilent reports whether an error says no more than that a store does not answer for now.
func isSilent(err error) bool {
	return objstore.Retriable(err) || errors.Is(err, context.DeadlineExceeded)
}
