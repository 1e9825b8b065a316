package mirrorfetch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// limiter spaces the fetches of all brokers so that they average a rate. It is safe for concurrent use.
type limiter struct {
	rate  atomic.Int64 // bytes a second; 0 is no limit
	pacer backoff.Pacer
}

func (l *limiter) set(rate int64) { l.rate.Store(rate) }

// responseBytes keeps a response to a quarter of a second.
func (l *limiter) responseBytes(most int32) int32 {
	rate := l.rate.Load()
	if rate == 0 {
		return most
	}
	return int32(min(rate/4+1, int64(most)))
}

// pay waits until bytes that were fetched are within the rate. The time that their response took counts too.
func (l *limiter) pay(ctx context.Context, bytes int) {
	l.pacer.Wait(ctx, bytes, l.rate.Load(), time.Second/4)
}
