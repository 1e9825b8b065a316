package view

import (
	"context"
	"errors"
	"time"
)

const (
	// A round may take the spare slot once it has waited for spareAfter, and keep it for spareFor.
	spareAfter = time.Second
	spareFor   = 10 * time.Second
	// A view that has overrun the spare slot may not take it for spareBan, and for twice as long each further time.
	spareBan = time.Minute
)

var errOverrun = errors.New("the round needs more time than the spare slot gives")

// slots limits the rounds that use SQL workers at once. It is safe for concurrent use.
//
// Nobody knows how long a round will take, so long ones can hold all ordinary slots. One more is therefore lent for a short time.
type slots struct {
	ordinary, spare      chan struct{} // have an element for each round
	spareAfter, spareFor time.Duration
}

func newSlots(ordinary int) *slots {
	return &slots{ordinary: make(chan struct{}, ordinary), spare: make(chan struct{}, 1), spareAfter: spareAfter, spareFor: spareFor}
}

// run calls compute in a slot, but not in the spare one before a time. It fails with errOverrun if it had to cancel compute.
func (s *slots) run(ctx context.Context, bannedUntil time.Time, compute func(context.Context) error) error {
	var spare chan struct{}
	mayTakeSpare := time.After(max(s.spareAfter, time.Until(bannedUntil)))
	for {
		select {
		case s.ordinary <- struct{}{}:
			defer func() { <-s.ordinary }()
			return compute(ctx)
		case <-mayTakeSpare:
			spare = s.spare
		case spare <- struct{}{}:
			return s.runInSpare(ctx, compute)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// runInSpare moves the round to an ordinary slot if one becomes free in time.
func (s *slots) runInSpare(ctx context.Context, compute func(context.Context) error) (err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ended := make(chan struct{})
	defer close(ended)
	go func() {
		held := s.spare
		select {
		case s.ordinary <- struct{}{}:
			<-s.spare
			held = s.ordinary
		case <-time.After(s.spareFor):
			cancel(errOverrun)
		case <-ended:
		}
		<-ended
		<-held
	}()
	if err = compute(ctx); err != nil && errors.Is(context.Cause(ctx), errOverrun) {
		return errOverrun
	}
	return err
}
