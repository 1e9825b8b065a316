package view

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	// The spare slot is used once all other rounds have computed for spareAfter. A round may compute in it for spareFor.
	spareAfter = 2 * time.Second
	spareFor   = 10 * time.Second
	// A round is preempted only for one that is expected to be this many times as fast.
	preemptRatio = 3
	// scheduleInterval is how often the scheduler looks at the rounds while any waits or is in the spare slot.
	scheduleInterval = 250 * time.Millisecond
)

var errPreempted = errors.New("the round was cancelled for a shorter one")

// slots limits the rounds that use SQL workers at once, and keeps long ones from delaying short ones. It is safe for concurrent use.
//
// Rounds get the ordinary slots in the order of their arrival. When long ones hold all of those, a short round runs in a spare slot,
// which it takes from the queries. A round that is too long for that preempts a much longer one instead. The oldest round is never
// preempted, so each view gets its turn.
type slots struct {
	ordinary int

	mu sync.Mutex
	// Both have the oldest first. A running round after the ordinary ones is in the spare slot, until an older one ends.
	running, waiting []*slotUse
	timer            *time.Timer
}

// slotUse is a round that has a slot or waits for one.
type slotUse struct {
	expected time.Duration
	arrived  time.Time
	admitted chan struct{} // closed when it gets the slot
	cancel   context.CancelCauseFunc
	// began is zero until the round has a SQL worker. Its own goroutine sets it, under slots.mu.
	began time.Time
}

func (u *slotUse) elapsed() time.Duration {
	if u.began.IsZero() {
		return 0
	}
	return time.Since(u.began)
}

// run calls compute in a slot, and fails with errPreempted if it had to cancel that. compute calls begin once it has a SQL worker, and
// took counts from then: the wait for a worker and its start say nothing about the view.
func (s *slots) run(ctx context.Context, expected time.Duration, compute func(_ context.Context, begin func()) error) (took time.Duration, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	u := &slotUse{expected: expected, arrived: time.Now(), admitted: make(chan struct{}), cancel: cancel}
	s.update(func() { s.waiting = append(s.waiting, u) })
	defer s.update(func() {
		s.waiting = without(s.waiting, u)
		s.running = without(s.running, u)
	})
	select {
	case <-u.admitted:
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	err = compute(ctx, func() { s.update(func() { u.began = time.Now() }) })
	if err != nil && errors.Is(context.Cause(ctx), errPreempted) {
		err = errPreempted
	}
	return u.elapsed(), err
}

// expectedAfter returns how long the next round of a view is expected to take. One that was preempted is taken to have been half done.
func expectedAfter(expected, took time.Duration, err error) time.Duration {
	if errors.Is(err, errPreempted) {
		return max(expected, 2*took)
	}
	return took
}

func without(uses []*slotUse, u *slotUse) []*slotUse {
	return slices.DeleteFunc(uses, func(other *slotUse) bool { return other == u })
}

// update makes a change under the lock, and then starts and preempts rounds.
func (s *slots) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	for len(s.waiting) > 0 && len(s.running) < s.ordinary {
		s.admit(s.waiting[0])
	}
	if s.timer != nil {
		s.timer.Stop()
	}
	if len(s.waiting) == 0 && len(s.running) <= s.ordinary {
		return
	}
	s.scheduleSpare()
	s.preemptLong()
	s.timer = time.AfterFunc(scheduleInterval, func() { s.update(func() {}) })
}

func (s *slots) admit(u *slotUse) {
	s.waiting = without(s.waiting, u)
	s.running = append(s.running, u)
	close(u.admitted)
}

func (s *slots) scheduleSpare() {
	if len(s.running) > s.ordinary {
		if spare := s.running[s.ordinary]; spare.elapsed() >= spareFor {
			spare.cancel(errPreempted)
		}
		return
	}
	if slices.ContainsFunc(s.running, func(u *slotUse) bool { return u.elapsed() < spareAfter }) {
		return
	}
	if i := slices.IndexFunc(s.waiting, func(u *slotUse) bool { return u.expected < spareFor }); i >= 0 {
		s.admit(s.waiting[i])
	}
}

// preemptLong frees a slot for a round that is too long for the spare one, once it has waited for as long as it is expected to take.
func (s *slots) preemptLong() {
	for _, waiter := range s.waiting {
		if waiter.expected < spareFor || time.Since(waiter.arrived) < waiter.expected {
			continue
		}
		for _, u := range s.running[1:s.ordinary] {
			if max(u.expected, u.elapsed()) >= preemptRatio*waiter.expected {
				u.cancel(errPreempted)
				return
			}
		}
	}
}
