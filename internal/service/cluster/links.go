package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/cluster/peer"
)

// Every node probes every other, and reports in the metadata one that has its liveness key but does not answer. The controller then
// fences one of the two. That node keeps running and probing, and makes itself active again once the report is gone.
const (
	// A link must work for one timeout before it counts as repaired. That time doubles with each break, up to maxDoublings times,
	// until the link has worked for forgetBreaksAfter.
	maxDoublings      = 6
	forgetBreaksAfter = 10 * time.Minute

	// On a slow link a probe may also take roundTripsAllowed times as long as the recent ones, as TCP needs for a lost packet.
	// That adds at most maxExtraTimeouts to the timeout.
	roundTripsAllowed = 6
	maxExtraTimeouts  = 4
)

// linkState judges a link by the results of its probes.
type linkState struct {
	timeout   time.Duration
	isBroken  bool
	breaks    int
	failing   time.Time     // since when every probe has failed, or zero
	answering time.Time     // since when every probe has succeeded, or zero
	slowest   time.Duration // of the recent answers
	// lackedLease says that the target had no lease in etcd during the failed probes.
	lackedLease bool
}

// allowance is how long the link may be silent.
func (s *linkState) allowance() time.Duration {
	return s.timeout + min(roundTripsAllowed*s.slowest, maxExtraTimeouts*s.timeout)
}

// timed gives one exchange of a probe its time, and notes how much it needed.
func (s *linkState) timed(ctx context.Context, exchange func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, s.allowance())
	defer cancel()
	began := time.Now()
	if err := exchange(ctx); err != nil {
		return err
	}
	s.slowest = max(time.Since(began), s.slowest-s.slowest/16)
	return nil
}

func (s *linkState) answered(now time.Time) {
	s.failing = time.Time{}
	s.lackedLease = false
	if s.answering.IsZero() {
		s.answering = now
	}
	worked := now.Sub(s.answering)
	if s.isBroken && worked >= s.timeout<<min(s.breaks-1, maxDoublings) {
		s.isBroken = false
	}
	if !s.isBroken && worked >= forgetBreaksAfter {
		s.breaks = 0
	}
}

// failed records a probe without an answer, and reports whether there has been none for too long.
func (s *linkState) failed(began, now time.Time) bool {
	s.answering = time.Time{}
	if s.failing.IsZero() {
		s.failing = began
	}
	return now.Sub(s.failing) >= s.allowance()
}

// markBroken is for a silent link whose ends both have their leases.
//
// A node that was cut off loses its lease, and takes it again when the network heals. A probe that began before can fail after that.
// So the link gets another timeout first, in which a probe of a healed link succeeds.
func (s *linkState) markBroken() {
	switch {
	case s.lackedLease:
		s.lackedLease = false
		s.failing = time.Time{}
	case !s.isBroken:
		s.isBroken = true
		s.breaks++
	}
}

// linkProber probes one process of another node. It is for one goroutine.
type linkProber struct {
	member *Member
	target meta.Broker
	conn   *peer.Conn // nil if none is open
	flight flightProbe
	state  linkState
	// ledEtcd says that the target led the embedded etcd when it last answered.
	ledEtcd bool
}

// probeLink keeps the report about the link to a process current, until ctx ends.
func (m *Member) probeLink(ctx context.Context, target meta.Broker) {
	link := placement.Link{From: m.o.Env.NodeID, FromEpoch: m.epoch, To: target.ID, ToEpoch: target.Epoch}
	p := &linkProber{member: m, target: target, state: linkState{timeout: max(m.sessionTimeout(), DefaultSessionTimeout)}}
	p.flight = flightProbe{member: m, target: target}
	defer p.disconnect()
	for backoff.Sleep(ctx, p.interval()) == nil {
		wasBroken := p.state.isBroken
		if err := p.step(ctx); p.state.isBroken && !wasBroken {
			m.o.Env.Log.Warn("a node has its lease in etcd, but cannot be reached from here", "node", target.ID, "error", err)
		}
		if commands := link.Report(m.o.Meta.View(), p.state.isBroken); len(commands) > 0 {
			reporting, cancel := context.WithTimeout(ctx, reportTimeout)
			_, _ = m.o.Meta.Propose(reporting, commands...) // it is repeated after the next probe
			cancel()
		}
	}
}

// interval is short for the leader of the embedded etcd, which only the voters know: its silence can end its lease early.
func (p *linkProber) interval() time.Duration {
	if p.ledEtcd {
		return placement.MinProbeInterval
	}
	return placement.ProbeInterval(p.member.o.Meta.View())
}

// step probes once, and returns the probe's error.
func (p *linkProber) step(ctx context.Context) error {
	began := time.Now()
	hadEtcd := !p.member.disconnected()
	err := p.ping(ctx)
	if err == nil {
		p.state.answered(time.Now())
		p.ledEtcd = p.member.etcdLeader() == p.target.ID
		return nil
	}
	p.disconnect()
	// A fenced node that restarts has a liveness key before it has listeners.
	isRestarting := errors.Is(err, syscall.ECONNREFUSED) && !isActive(p.member.o.Meta.View(), p.target.ID, p.target.Epoch)
	isSilent := p.state.failed(began, time.Now())
	if !hadEtcd { // this node may be the one that is cut off, so these failures say nothing of the link once it is back
		p.state.failing = time.Time{}
	} else if isSilent && !isRestarting {
		p.judgeSilence(ctx)
	}
	return err
}

// ping times each exchange by itself, or a link that is too slow for all of them together could never be reopened.
func (p *linkProber) ping(ctx context.Context) error {
	if p.conn == nil {
		if err := p.state.timed(ctx, p.connect); err != nil {
			return err
		}
	}
	if err := p.state.timed(ctx, p.askVersions); err != nil {
		return err
	}
	return p.state.timed(ctx, p.flight.ping)
}

func (p *linkProber) connect(ctx context.Context) (err error) {
	p.conn, err = p.member.o.Peers.ConnectTo(ctx, p.target)
	return err
}

func (p *linkProber) askVersions(ctx context.Context) error {
	_, err := p.conn.Request(ctx, kmsg.NewPtrApiVersionsRequest())
	return err
}

func (p *linkProber) disconnect() {
	p.flight.disconnect()
	if p.conn != nil {
		p.conn.Close()
		p.conn = nil
	}
}

// judgeSilence finds out whether the target is dead, this node is cut off, or only the link between them is broken.
func (p *linkProber) judgeSilence(ctx context.Context) {
	m := p.member
	ledEtcd := p.ledEtcd
	p.ledEtcd = false
	hasLease := !m.disconnected()
	asking, cancel := context.WithTimeout(ctx, p.state.timeout/3)
	defer cancel()
	live, err := m.o.Meta.Live(asking)
	if err != nil {
		return
	}
	process, lives := live[p.target.ID]
	leader := m.etcdLeader()
	switch {
	case !lives:
		p.state.isBroken = false
		p.state.lackedLease = true
	case ledEtcd && leader >= 0 && leader != p.target.ID:
		// A majority has lost it too. Its lease would have expired by now, had the election not restarted all leases.
		_ = m.failOver(ctx, p.target, process) // otherwise the lease expires
	case hasLease:
		p.state.markBroken()
	}
}

// unfence makes this process active again if it has its liveness key, and no broken link excludes it. The controller cannot decide
// that: the key may be that of the node's next process, or of one that is about to find that its WAL was taken over.
func (m *Member) unfence(ctx context.Context, view *meta.State) error {
	self := m.o.Env.NodeID
	if !m.isFenced(view) || m.disconnected() {
		return nil
	}
	live, err := m.o.Meta.Live(ctx)
	if _, lives := live[self]; !lives || slices.Contains(placement.Excluded(view, live), self) {
		return err
	}
	m.o.Env.Log.Info("this node was fenced, and takes work again")
	_, err = m.o.Meta.Do(ctx, meta.SetBrokerState{Node: self, Epoch: m.epoch, State: meta.BrokerActive})
	return err
}

func (m *Member) isFenced(view *meta.State) bool {
	b, known := view.Broker(m.o.Env.NodeID)
	return known && b.Epoch == m.epoch && b.State == meta.BrokerFenced
}

// FenceReason says why the other nodes have this one's work, or is empty if they have not.
func (m *Member) FenceReason() string {
	view := m.o.Meta.View()
	if !m.isFenced(view) {
		return ""
	}
	reasons := []string{"fenced"}
	for _, link := range placement.BrokenLinks(view) {
		if link.Touches(m.o.Env.NodeID) {
			reasons = append(reasons, link.String())
		}
	}
	return strings.Join(reasons, "; ")
}
