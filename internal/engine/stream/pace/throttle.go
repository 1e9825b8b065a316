package pace

import (
	"context"
	"math"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// Throttle bounds how many bytes a second pass through it, in total for all users. Unused time is saved up to a second.
// It is safe for concurrent use.
type Throttle struct{ limiter *rate.Limiter }

// NewThrottle returns a throttle of that many bytes a second; 0 or less is no bound.
func NewThrottle(bytesPerSecond int64) *Throttle {
	if bytesPerSecond <= 0 {
		return &Throttle{rate.NewLimiter(rate.Inf, math.MaxInt)}
	}
	return &Throttle{rate.NewLimiter(rate.Limit(bytesPerSecond), int(min(bytesPerSecond, math.MaxInt)))}
}

// Wait returns when n bytes may pass, or with the context's error if that ends first.
func (t *Throttle) Wait(ctx context.Context, n int64) error {
	for burst := int64(t.limiter.Burst()); n > 0 && ctx.Err() == nil; n -= burst { // the limiter admits no more at once
		if delay := t.limiter.ReserveN(time.Now(), int(min(n, burst))).Delay(); delay > 0 {
			_ = backoff.Sleep(ctx, delay)
		}
	}
	return ctx.Err()
}
