package view

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const (
	// A round may take the spare slot once no ordinary one has become free for spareAfter, and keep it until none has for spareFor.
	spareAfter = 2 * time.Second
	spareFor   = 10 * time.Second
	// A view that has overrun the spare slot may not take it for spareBan, and for twice as long each further time.
	spareBan = time.Minute
)

var errOverrun = errors.New("the round needs more time than the spare slot gives")

// slots limits the rounds that use SQL workers at once. It is safe for concurrent use.
//
// Nobody knows how long a round will take, so long ones can hold all ordinary slots. One more is therefore lent for a short time.
type slots struct {
	ordinary, spare chan struct{} // have an element for each round
	// freedNs is when an ordinary slot last became free, in ns since 1970.
	freedNs atomic.Int64
}

func newSlots(ordinary int) *slots {
	return &slots{ordinary: make(chan struct{}, ordinary), spare: make(chan struct{}, 1)}
}

func (s *slots) free(slot chan struct{}) {
	if slot == s.ordinary {
		s.freedNs.Store(time.Now().UnixNano())
	}
	<-slot
}

// untilStuck returns how much longer the ordinary slots must stay taken, for none to have become free for a duration.
func (s *slots) untilStuck(duration time.Duration) time.Duration {
	return time.Until(time.Unix(0, s.freedNs.Load()).Add(duration))
}

// run calls compute in a slot, but not in the spare one before a time. It fails with errOverrun if it had to cancel compute.
func (s *slots) run(ctx context.Context, bannedUntil time.Time, compute func(context.Context) error) error {
	var spare chan struct{}
	mayTakeSpare := time.After(max(spareAfter, time.Until(bannedUntil)))
	for {
		select {
		case s.ordinary <- struct{}{}:
			defer s.free(s.ordinary)
			return compute(ctx)
		case <-mayTakeSpare:
			if left := s.untilStuck(spareAfter); left > 0 {
				mayTakeSpare = time.After(left)
			} else {
				spare = s.spare
			}
		case spare <- struct{}{}:
			return s.runInSpare(ctx, compute)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runInSpare moves the round to an ordinary slot if one becomes free in time.
func (s *slots) runInSpare(ctx context.Context, compute func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	inSpare, leaveSpare := context.WithCancel(ctx)
	defer leaveSpare()
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		held := s.spare
		select {
		case s.ordinary <- struct{}{}:
			leaveSpare()
			s.free(s.spare)
			held = s.ordinary
		case <-ctx.Done():
		}
		<-ended
		s.free(held)
	}()
	go func() {
		for left := spareFor; left > 0; left = s.untilStuck(spareFor) {
			if backoff.Sleep(inSpare, left) != nil {
				return
			}
		}
		cancel(errOverrun)
	}()
	err := compute(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errOverrun) {
		return errOverrun
	}
	return err
}
