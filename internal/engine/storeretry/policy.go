// Package storeretry has the one policy by which calls of an object store are repeated: which errors, how often and after what pause.
// It works on the classes of package objstore, so it applies to any store.
package storeretry

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/objstore"
)

// Values for [Policy.Tries].
const (
	// Foreground is for a caller that a user waits for. Its pauses add up to about 15 s.
	Foreground = 10
	// Background has pauses of over a minute in all.
	Background = 25
)

const (
	firstDelay          = 50 * time.Millisecond
	firstThrottledDelay = 500 * time.Millisecond
	// maxDelay stays below 4 s with its jitter, so work resumes within 5 s after an outage of any length.
	maxDelay = 3 * time.Second
	// unknownRetries is how often a call is repeated for errors of no class, such as a status 400 with an unknown code.
	unknownRetries = 2
)

// Delay returns how long to wait after a try, counted from 0, that failed with err.
func Delay(try int, err error) time.Duration {
	if errors.Is(err, objstore.ErrThrottled) {
		return backoff.Policy{Min: firstThrottledDelay, Max: maxDelay}.Delay(try)
	}
	return backoff.Policy{Min: firstDelay, Max: maxDelay}.Delay(try)
}

// Policy says how long a caller goes on. The zero value goes on until its context ends.
type Policy struct {
	// Tries bounds the tries, unless it is 0.
	Tries int
	// Also reports whether an error that is not [objstore.Retriable] is worth another try all the same. It may be nil.
	Also func(error) bool
	// Retried is called before each pause with the try that failed, counted from 1. It may be nil.
	Retried func(try int, delay time.Duration, err error)
}

// Do repeats a step while the store fails temporarily, and returns the last try's error. If ctx ends during a pause, the error also
// matches that of ctx. Use [Wrap] instead where a step is one call of a store.
//
// A try that failed may have taken effect, and may still do so after Do has returned. So the step must be safe to repeat, and its
// [objstore.ErrExists] may be about its own object.
func (p Policy) Do(ctx context.Context, step func() error) error {
	unknown := 0
	for try := 0; ; try++ {
		err := step()
		switch {
		case err == nil:
			return nil
		case objstore.Retriable(err):
		case isUnknown(err) && unknown < unknownRetries:
			unknown++
		case p.Also != nil && p.Also(err):
		default:
			return err
		}
		if try+1 == p.Tries {
			return err
		}
		delay := Delay(try, err)
		if p.Retried != nil && ctx.Err() == nil {
			p.Retried(try+1, delay, err)
		}
		if ended := backoff.Sleep(ctx, delay); ended != nil {
			return fmt.Errorf("%w: %w", ended, err)
		}
	}
}

// isUnknown reports whether a store that is still open has failed in a way that its driver could not classify.
func isUnknown(err error) bool {
	_, isOfStore := errors.AsType[*objstore.Error](err)
	return isOfStore && objstore.Outcome(err) == "failed" && !errors.Is(err, objstore.ErrClosed) && !errors.Is(err, objstore.ErrEnded)
}
