package pace

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/stream/catalog"
)

var retryPolicy = backoff.Policy{Min: time.Second, Max: time.Minute}

// RetryDelay is how long to wait after a try, counted from 0, of a call that is repeated until its outcome is known.
func RetryDelay(try int) time.Duration {
	return retryPolicy.Delay(try)
}

// DelayAfter is [RetryDelay] for a try that failed with err. It stays short during an outage, so that work resumes soon after one of
// any length, and grows only if the store throttles or the error is of no known kind.
func DelayAfter(try int, err error) time.Duration {
	isOutage := Retriable(err) || errors.Is(err, context.DeadlineExceeded)
	if isOutage && !errors.Is(err, objstore.ErrThrottled) {
		try = min(try, 1)
	}
	return RetryDelay(try)
}

// Retriable reports whether a call of a store or of the catalog may succeed later. Its outcome may be unknown.
func Retriable(err error) bool {
	if errors.Is(err, catalog.ErrStopped) {
		return false
	}
	return objstore.Retriable(err) || errors.Is(err, catalog.ErrUnavailable)
}

// Retry calls until the outcome is known: nil, an error that is not [Retriable], or the context's.
func Retry(ctx context.Context, call func() error) error {
	for try := 0; ; try++ {
		err := call()
		if !Retriable(err) {
			return err
		}
		if ended := backoff.Sleep(ctx, DelayAfter(try, err)); ended != nil {
			return errors.Join(ended, err)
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
