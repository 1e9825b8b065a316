package pace

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/stream/catalog"
)

// backoff is an exponential backoff: delays double from least to most, with up to as much again at random, at most a second.
type backoff struct{ least, most time.Duration }

// delay is how long to wait after a try, counted from 0.
func (b backoff) delay(try int) time.Duration {
	d := min(b.least<<min(try, 16), b.most)
	return d + rand.N(min(d, time.Second))
}

// RetryDelay is how long to wait after a try, counted from 0, of a call that is repeated until its outcome is known.
func RetryDelay(try int) time.Duration { return backoff{time.Second, time.Minute}.delay(try) }

// Pause waits, and returns the context's error if it ends first.
func Pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Retriable reports whether a call of a store or of the catalog may succeed later. Its outcome may be unknown.
func Retriable(err error) bool {
	return objstore.Retriable(err) || errors.Is(err, catalog.ErrUnavailable)
}

// Retry calls until the outcome is known: nil, an error that is not [Retriable], or the context's.
func Retry(ctx context.Context, call func() error) error {
	for try := 0; ; try++ {
		err := call()
		if err == nil || !Retriable(err) {
			return err
		}
		if Pause(ctx, RetryDelay(try)) != nil {
			return errors.Join(ctx.Err(), err)
		}
	}
}

// Await waits until a channel is closed, or fails with the context's error if that ends first.
func Await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
