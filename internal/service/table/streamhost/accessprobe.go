package streamhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/objstore"
)

const (
	// slowFactor is how many times faster another node's probe must be for a slow node to count as one without the store.
	slowFactor = 5
	// slowAfter is how long all probes must be slow before the node reports that.
	slowAfter = 10 * time.Second
	// fastProbe stands for all shorter times in a report, so that their noise does not change the metadata.
	fastProbe = slowCall / (2 * slowFactor)
	// stallTime is how long a write to the WAL may fail while the probes succeed.
	stallTime = 5 * time.Second
)

var errWALStalled = errors.New("a write to its WAL keeps failing")

// probeResult describes a successful probe.
type probeResult struct {
	before *meta.State // in which it began
	took   time.Duration
	// isFull says that it has tested writes, reads and listings, and not only asked for the stores' marks.
	isFull bool
}

// probe checks the node's stores. It is full only when something calls for that, because writes and listings cost money.
func (m *accessMonitor) probe(life context.Context) (probeResult, error) {
	s := m.host
	ctx, cancel := context.WithTimeout(life, probeTimeout)
	defer cancel()
	result := probeResult{before: s.log.View()}
	if !s.areStoresOpen() {
		if err := s.checkMarks(ctx); err != nil {
			return result, err
		}
	}
	result.isFull = m.needsFullProbe(ctx, result.before)
	began := time.Now()
	var tests errgroup.Group
	if result.isFull {
		for _, t := range s.testedStores(result.before) {
			tests.Go(func() error { return t.health.test(ctx, t.store, s.member.Node(), t.mark) })
		}
	}
	marksErr := s.checkMarks(ctx)
	if err := cmp.Or(marksErr, tests.Wait()); err != nil {
		return result, err
	}
	result.took = time.Since(began)
	if !result.isFull && (s.isInDoubt() || m.report().Failing()) { // since it began
		return m.probe(life)
	}
	if err := cmp.Or(m.checkSpeed(ctx, result.took), ctx.Err()); err != nil { // a comparison that was cut short proves nothing
		return result, err
	}
	if err := s.withdrawal.stalled(stallTime); err != nil {
		return result, fmt.Errorf("%w: %w", errWALStalled, err)
	}
	return result, nil
}

func (m *accessMonitor) needsFullProbe(ctx context.Context, view *meta.State) bool {
	if m.host.isInDoubt() || m.report().Failing() || m.owesAnswer(view) {
		return true
	}
	return m.anyLiveReport(ctx, placement.StoreReport.Slow) // a slow node compares its time with this one's
}

// anyLiveReport reports whether a running node has a report that matches. It asks who runs only if there is such a report.
func (m *accessMonitor) anyLiveReport(ctx context.Context, matches func(placement.StoreReport) bool) bool {
	view := m.host.log.View()
	matching := map[int32]bool{}
	for node := range view.Nodes() {
		if matches(placement.StoreReportOf(view, node.ID)) {
			matching[node.ID] = true
		}
	}
	if len(matching) == 0 {
		return false
	}
	live, _ := m.host.log.Live(ctx) // after an error nobody is known to be there
	for node := range live {
		if matching[node] {
			return true
		}
	}
	return false
}

// checkSpeed fails if a probe was slow, and another node's was many times faster after this one had reported trouble.
func (m *accessMonitor) checkSpeed(ctx context.Context, took time.Duration) error {
	limit := slowCall
	if m.host.withdrawal.active() { // or a node near the limit would come and go
		limit /= 2
	}
	own := m.report()
	since := cmp.Or(own.SlowSince, own.FailingSince)
	if took < limit || since == 0 {
		return nil
	}
	isMuchFaster := func(other placement.StoreReport) bool {
		return other.ReachedAfter > since && other.ProbeMs > 0 && other.ProbeMs*slowFactor <= took.Milliseconds()
	}
	if m.anyLiveReport(ctx, isMuchFaster) {
		return fmt.Errorf("a small request takes %v, and another node is at least %d times as fast", took.Round(time.Millisecond), slowFactor)
	}
	return nil
}

// noteSpeed returns whether all probes have been slow for a while.
func (m *accessMonitor) noteSpeed(took time.Duration) (isSlow bool) {
	s := m.host
	if took < slowCall {
		m.slowSince = time.Time{}
		s.speedProblem.set("")
		return false
	}
	if m.slowSince.IsZero() {
		m.slowSince = time.Now()
	}
	if time.Since(m.slowSince) < slowAfter {
		return false
	}
	if s.speedProblem.get() == "" {
		s.logger.Warn("the object store is slow", "took", took)
	}
	s.speedProblem.set(fmt.Sprintf("the object store is slow: a small request takes %v", took.Round(time.Millisecond)))
	return true
}

// reportAfterProbe returns what the node says after a successful probe.
func (m *accessMonitor) reportAfterProbe(probe probeResult, isSlow bool) placement.StoreReport {
	former := m.report()
	report := placement.StoreReport{ReachedAfter: former.ReachedAfter, ProbeMs: former.ProbeMs}
	if isSlow {
		report.SlowSince = cmp.Or(former.SlowSince, m.host.log.View().Index())
	}
	if !probe.isFull {
		return report
	}
	ms := max(probe.took, fastProbe).Milliseconds()
	switch {
	case m.owesAnswer(probe.before):
		report.ReachedAfter = probe.before.Index()
		report.ProbeMs = ms
	case report.ProbeMs > 0 && (ms > 2*report.ProbeMs || 2*ms < report.ProbeMs):
		report.ProbeMs = ms
	}
	return report
}

// testedStore is an open store, and the key of an object that it holds.
type testedStore struct {
	store  objstore.Store
	health *storeHealth
	mark   string
}

// testedStores returns the stores that are open and in use.
func (s *Host) testedStores(view *meta.State) (stores []testedStore) {
	mark, isMarked := view.Get(bucketKey)
	if data := s.reached.Load(); data != nil && isMarked {
		stores = append(stores, testedStore{store: *data, health: &s.dataHealth, mark: bucketPrefix + string(mark.Value)})
	}
	record, _ := WALRecordOf(view) // [Host.checkMarks] reports one that is unreadable
	if wal := s.walStore(); wal != nil && record.IsSeparate() {
		stores = append(stores, testedStore{store: wal, health: &s.walHealth, mark: walMarkPrefix + record.Mark})
	}
	return stores
}

func (s *Host) isInDoubt() bool {
	for _, t := range s.testedStores(s.log.View()) {
		if t.health.isInDoubt() {
			return true
		}
	}
	return false
}

// deleteTestObjects does not wait long, since the next probe follows it.
func (s *Host) deleteTestObjects(life context.Context) {
	ctx, cancel := context.WithTimeout(life, slowCall)
	defer cancel()
	for _, t := range s.testedStores(s.log.View()) {
		t.health.deleteWritten(ctx, t.store)
	}
}
