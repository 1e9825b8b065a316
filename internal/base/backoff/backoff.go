// Package backoff spaces retries and transfers: exponential delays with jitter, a pacer, and a sleep that a context cancels.
package backoff

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// Policy is an exponential backoff: delays double from Min to Max.
type Policy struct{ Min, Max time.Duration }

// Delay returns how long to wait after a failed try, counted from 0. Up to a quarter, and at most a second, is added at random,
// so that callers that failed together do not retry together.
func (p Policy) Delay(try int) time.Duration {
	d := p.Min
	for ; try > 0 && 0 < d && d < p.Max; try-- {
		d *= 2
	}
	d = min(d, p.Max)
	jitter := min(d/4, time.Second)
	if jitter <= 0 || jitterless.Load() > 0 {
		return d
	}
	return d + rand.N(jitter)
}

// jitterless counts the calls of [WithoutJitter] that are in force.
var jitterless atomic.Int32

// WithoutJitter makes all delays in the process exact until restore is called. It is for tests that must repeat an order of events.
func WithoutJitter() (restore func()) {
	jitterless.Add(1)
	return func() { jitterless.Add(-1) }
}

// Sleep waits for d. If ctx ends first, it returns ctx.Err().
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
