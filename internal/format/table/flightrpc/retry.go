package flightrpc

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

var delays = backoff.Policy{Min: 10 * time.Millisecond, Max: 250 * time.Millisecond}

// Retry repeats attempt with backoff until it succeeds, fails with an error that is not [Retriable], or has failed for the timeout.
func Retry(ctx context.Context, timeout time.Duration, attempt func() error) error {
	var deadline time.Time
	again := func(err error) bool {
		if deadline.IsZero() {
			deadline = time.Now().Add(timeout)
		}
		return Retriable(err) && !time.Now().After(deadline)
	}
	err := delays.Retry(ctx, again, attempt)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// Await polls the state of a job until isDone accepts it, and returns that state. It begins with the given state, unless that is
// nil. A job outlives a restart or failover of its node, so describe is retried for [CallTimeout]. An error of isDone ends the wait.
func Await[T any](ctx context.Context, state *T, describe func() (*T, error), isDone func(*T) (bool, error)) (*T, error) {
	for try := 0; ; try++ {
		if state != nil {
			done, err := isDone(state)
			if err != nil {
				return nil, err
			}
			if done {
				return state, nil
			}
			if err := backoff.Sleep(ctx, delays.Delay(try)); err != nil {
				return nil, err
			}
		}
		err := Retry(ctx, CallTimeout, func() (err error) {
			state, err = describe()
			return err
		})
		if err != nil {
			return nil, err
		}
	}
}
