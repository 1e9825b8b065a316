package consumergroup

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/base/fullmatch"
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
)

// Member epochs with a special meaning in a heartbeat.
const (
	JoinEpoch        = 0
	LeaveEpoch       = -1
	StaticLeaveEpoch = -2 // a static member leaves and keeps its partitions for one session
)

// Heartbeat is a ConsumerGroupHeartbeat. Nil, an empty string and a RebalanceMs of -1 mean unchanged. The group keeps
// parts of it.
type Heartbeat struct {
	MemberID             string
	Epoch                int32
	InstanceID, Rack     string
	ClientID, ClientHost string
	RebalanceMs          int32
	Topics               []string
	Regex                *string // empty removes it
	Assignor             string
	Owned                []Partition

	// MayDescribe limits the topics that Regex matches. Nil allows all.
	MayDescribe func(topic string) bool
}

// Response answers a [Heartbeat].
type Response struct {
	MemberID   string
	Epoch      int32
	IntervalMs int32

	HasAssignment bool // else it is unchanged
	Assignment    []Partition
}

const (
	// unreleasedIntervalMs is the heartbeat interval of a member that waits for partitions, which nobody reads meanwhile.
	unreleasedIntervalMs = 1000

	// maxMemberBytes bounds a member's record.
	maxMemberBytes = 1 << 20
)

// Validate makes the checks that need no group. Errors match [ErrInvalidRequest], [ErrUnsupportedAssignor] or
// fullmatch.ErrInvalid.
func (h *Heartbeat) Validate() error {
	invalid := func(why string) error { return fmt.Errorf("%w: %s", ErrInvalidRequest, why) }
	switch joins := h.Epoch == JoinEpoch; {
	case h.MemberID == "":
		return invalid("the member id is empty")
	case h.Epoch < StaticLeaveEpoch:
		return invalid("the member epoch is below -2")
	case h.Epoch == StaticLeaveEpoch && h.InstanceID == "":
		return invalid("member epoch -2 needs an instance id")
	case h.RebalanceMs < -1 || (joins && h.RebalanceMs < 0):
		return invalid("the rebalance timeout is missing or negative")
	case joins && (h.Owned == nil || len(h.Owned) > 0):
		return invalid("a joining member must send an empty list of partitions")
	case joins && h.Topics == nil && h.Regex == nil:
		return invalid("a joining member must subscribe to topics or a regular expression")
	case !fits(h.MemberID, h.InstanceID, h.Rack) || !fits(h.Topics...):
		return invalid("an id or the subscription is too long")
	case h.Assignor != "" && assignor.Lookup(h.Assignor) == nil:
		return ErrUnsupportedAssignor
	case h.Regex != nil && *h.Regex != "":
		_, err := fullmatch.Compile(*h.Regex)
		return err
	}
	return nil
}

// fits reports whether texts can be recorded.
func fits(texts ...string) bool {
	total := 0
	for _, text := range texts {
		total += len(text) + 1
		if len(text) > math.MaxInt16 {
			return false
		}
	}
	return total <= maxMemberBytes
}

// Heartbeat handles a valid heartbeat. It changes nothing if it fails.
func (g *Group) Heartbeat(h *Heartbeat) (Response, error) {
	m, isNew, err := g.sender(h)
	if err != nil {
		return Response{}, err
	}
	if h.Epoch < 0 {
		g.leave(m, h.Epoch)
		return Response{MemberID: m.ID, Epoch: h.Epoch}, nil
	}
	// A client sends every field after a failed heartbeat, whose response may have had an assignment.
	resend := h.Epoch != m.Epoch || (h.RebalanceMs >= 0 && h.Owned != nil && (h.Topics != nil || h.Regex != nil))
	changed := g.subscribe(m, h.applyTo(m.Subscription), isNew)
	g.refresh(g.resolve(m, h.MayDescribe) || changed)
	g.assign()
	r := Response{MemberID: m.ID, IntervalMs: g.host.Settings().HeartbeatMs}
	if g.reconcile(m, h.Owned) || resend {
		r.HasAssignment, r.Assignment = true, m.Assigned.Sorted()
	}
	r.Epoch = m.Epoch
	if m.Phase == Unreleased {
		r.IntervalMs = min(r.IntervalMs, unreleasedIntervalMs)
	}
	g.touch(m)
	return r, nil
}

func (g *Group) sender(h *Heartbeat) (m *member, isNew bool, err error) {
	if h.Epoch == JoinEpoch {
		// A classic static member never says that it leaves.
		if old := g.static[h.InstanceID]; old != nil && old.ID != h.MemberID && old.Epoch != StaticLeaveEpoch && old.Classic == nil {
			return nil, false, ErrUnreleasedInstance
		}
		return g.admit(h.MemberID, h.InstanceID)
	}
	if m, err = g.find(h.MemberID, h.InstanceID); err != nil || h.Epoch < 0 || h.Epoch == m.Epoch {
		return m, false, err
	}
	// The previous epoch comes from a member that missed one response.
	if h.Epoch != m.PreviousEpoch || h.Owned == nil ||
		slices.ContainsFunc(h.Owned, func(p Partition) bool { return !m.Assigned.has(p) && !m.Revoking.has(p) }) {
		return nil, false, ErrFencedEpoch
	}
	return m, false, nil
}

func (g *Group) leave(m *member, epoch int32) {
	if epoch == LeaveEpoch {
		g.remove(m)
		return
	}
	g.host.Timers.Stop(&m.deadline)
	g.write(Record{CurrentKind, m.ID, &Current{Epoch: StaticLeaveEpoch, Assigned: m.Assigned}})
}

func (h *Heartbeat) applyTo(s Subscription) Subscription {
	s.InstanceID, s.Rack, s.Assignor = cmp.Or(h.InstanceID, s.InstanceID), cmp.Or(h.Rack, s.Rack), cmp.Or(h.Assignor, s.Assignor)
	s.ClientID, s.ClientHost, s.Classic = h.ClientID, h.ClientHost, nil
	if h.Epoch == JoinEpoch { // a successor inherits partitions, not the subscription
		s.Topics, s.Regex, s.Assignor = nil, "", h.Assignor
	}
	if h.RebalanceMs >= 0 {
		s.RebalanceMs = h.RebalanceMs
	}
	if h.Topics != nil {
		s.Topics = sortedSet(h.Topics)
	}
	if h.Regex != nil {
		s.Regex = *h.Regex
	}
	return s
}

// subscribe records what a member says about itself, and reports whether that calls for a new target assignment.
func (g *Group) subscribe(m *member, s Subscription, isNew bool) (reassign bool) {
	reassign = isNew || !slices.Equal(s.Topics, m.Topics) || s.Regex != m.Regex || s.Assignor != m.Assignor || s.Rack != m.Rack
	if reassign || s.ClientID != m.ClientID || s.ClientHost != m.ClientHost || s.RebalanceMs != m.RebalanceMs ||
		s.Classic != m.Classic {
		g.write(Record{MemberKind, m.ID, new(s)})
	}
	return reassign
}
