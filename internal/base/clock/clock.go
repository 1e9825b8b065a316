// Package clock gives a process the time on which its object store and its peers agree, also while its machine has another.
//
// A comparison finds that time, and the monotonic clock continues it until the next one. So a jump of the machine's clock is noticed
// by the first call of [Clock.Now] after it. A process that has nothing to compare with takes the machine's time as it is.
package clock

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/hooks"
)

const (
	// Tolerance is how far apart two clocks may be and still agree.
	Tolerance = 30 * time.Second
	// MaxLead is how far a time that a correct clock has stored can lie in the future of another correct clock.
	MaxLead = 2 * Tolerance
)

// Clock is safe for concurrent use.
type Clock struct {
	machine func() time.Time
	others  hooks.List[func() []Source]
	verdict atomic.Pointer[verdict]
	// comparing holds a token during a comparison. Only its holder replaces the verdict.
	comparing   chan struct{}
	suspensions hooks.List[func() bool]
}

// verdict is the outcome of the comparisons so far. It is immutable.
type verdict struct {
	// agreed is the time to go by, or nil for the machine's.
	agreed *reading
	// isKnown says that other clocks have confirmed that time, or that there are none to ask.
	isKnown bool
	// isOutvoted says that the machine had another time at the comparison.
	isOutvoted bool
	// dissent describes the other clocks that had another time than the agreed one, or is empty.
	dissent string
	// storeLead is how far the store was ahead of the agreed time, or 0 if it agreed.
	storeLead time.Duration
	// unknownSince is on the monotonic clock.
	unknownSince time.Time
}

// reading is what a clock showed at an instant of the monotonic clock.
type reading struct {
	time      time.Time // without a monotonic reading
	at        time.Time
	suspended time.Duration // the result of suspendedTime at that instant
}

func newReading(shown time.Time) reading {
	return reading{time: shown.Round(0), at: time.Now(), suspended: suspendedTime()}
}

// now returns what that clock shows by now.
func (r reading) now() time.Time {
	// The two results differ by a few nanoseconds even if the machine has not been suspended.
	slept := (suspendedTime() - r.suspended).Round(time.Second)
	return r.time.Add(time.Since(r.at) + slept)
}

func agree(a, b time.Time) bool { return a.Round(0).Sub(b).Abs() <= Tolerance }

// New returns a clock whose time is not known before [Clock.Check]. Its other clocks are added with [Clock.CompareWith].
func New(machine func() time.Time) *Clock {
	c := &Clock{machine: machine, comparing: make(chan struct{}, 1)}
	c.verdict.Store(&verdict{unknownSince: time.Now()})
	return c
}

// CompareWith adds other clocks. sources returns those that exist at the moment, and must not block. A comparison without any takes
// the machine's time as it is, so add them before the first.
func (c *Clock) CompareWith(sources func() []Source) { c.others.Add(sources) }

func (c *Clock) sources() (all []Source) {
	for _, sources := range c.others.All() {
		all = append(all, sources()...)
	}
	return all
}

// Unchecked returns a clock that takes the machine's time as it is.
func Unchecked(machine func() time.Time) *Clock {
	c := New(machine)
	c.verdict.Store(&verdict{isKnown: true})
	return c
}

// Machine returns the time of the machine, right or wrong. Unlike [Clock.Now] it always has a monotonic reading.
func (c *Clock) Machine() time.Time { return c.machine() }

// Now returns the machine's time if that is within [Tolerance] of the agreed time, and otherwise the agreed time.
func (c *Clock) Now() time.Time {
	now, _ := c.read(c.verdict.Load())
	return now
}

// read also returns how far the machine is ahead, or 0 if it agrees.
func (c *Clock) read(v *verdict) (now time.Time, lead time.Duration) {
	machine := c.machine()
	if v.agreed == nil || agree(machine, v.agreed.time.Add(time.Since(v.agreed.at))) { // which needs no system call
		return machine, 0
	}
	agreed := v.agreed.now()
	if agree(machine, agreed) {
		return machine, 0
	}
	return agreed, machine.Sub(agreed)
}

// IsKnown reports whether [Clock.Now] is confirmed by other clocks, or there are none. Otherwise it is only a guess.
func (c *Clock) IsKnown() bool { return c.verdict.Load().isKnown }

// MayExpire reports whether the process may remove data because of its age: the time is known, and the machine has it too. The
// second condition is needed because the other clocks may be the wrong ones, as when there is only the store's.
// It is also false during a suspension.
func (c *Clock) MayExpire() bool {
	return c.State().MayExpire && !slices.ContainsFunc(c.suspensions.All(), func(isSuspended func() bool) bool { return isSuspended() })
}

// SuspendExpiry makes [Clock.MayExpire] false while isSuspended is true, which must not block.
func (c *Clock) SuspendExpiry(isSuspended func() bool) { c.suspensions.Add(isSuspended) }

// State describes a clock at one moment.
type State struct {
	// MayExpire is [Clock.MayExpire], apart from a suspension.
	MayExpire bool
	// Lead and StoreLead are how far the machine and the store are ahead of the agreed time. Each is 0 within [Tolerance].
	Lead, StoreLead time.Duration

	dissent    string
	unknownFor time.Duration
}

// State does no I/O.
func (c *Clock) State() State {
	v := c.verdict.Load()
	_, lead := c.read(v)
	s := State{MayExpire: v.isKnown && lead == 0, Lead: lead, StoreLead: v.storeLead}
	if !v.isKnown {
		s.dissent = v.dissent
		s.unknownFor = time.Since(v.unknownSince)
	}
	return s
}

// Warning says what is wrong, or is empty.
func (s State) Warning() string {
	const paused = "nothing is removed by age here"
	switch {
	case s.Lead != 0:
		return fmt.Sprintf("this machine's clock is %s the time of the object store or the other nodes: their time is used, and %s until the clocks agree",
			Describe(s.Lead), paused)
	case s.dissent != "":
		return fmt.Sprintf("the clocks differ, and no majority says which is right (%s): %s until they agree", s.dissent, paused)
	case s.unknownFor >= time.Minute: // a shorter wait is usual when a cluster starts
		return "this machine's clock is not checked yet, because the object store or the other nodes have not answered: " + paused + " for now"
	case s.StoreLead != 0:
		return fmt.Sprintf("the object store's clock is %s the nodes' clocks", Describe(s.StoreLead))
	}
	return ""
}

// Describe returns words such as "15m0s ahead of" or "1h0m0s behind".
func Describe(lead time.Duration) string {
	if lead < 0 {
		return fmt.Sprint(lead.Abs().Round(time.Second), " behind")
	}
	return fmt.Sprint(lead.Round(time.Second), " ahead of")
}
