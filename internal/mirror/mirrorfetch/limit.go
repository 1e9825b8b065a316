package mirrorfetch

import (
	"context"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// limiter spaces the fetches of all brokers so that they average a rate. It is safe for concurrent use.
type limiter struct {
	mu   sync.Mutex
	rate int64     // bytes a second; 0 is no limit
	paid time.Time // when the bytes fetched so far are within the rate
}

func (l *limiter) set(rate int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rate = rate
}

// responseBytes keeps a response to a quarter of a second.
func (l *limiter) responseBytes(most int32) int32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate == 0 {
		return most
	}
	return int32(min(l.rate/4+1, int64(most)))
}

// pay waits until bytes that were fetched are within the rate.
func (l *limiter) pay(ctx context.Context, bytes int) {
	l.mu.Lock()
	if l.rate == 0 {
		l.mu.Unlock()
		return
	}
	if earliest := time.Now().Add(-time.Second / 4); l.paid.Before(earliest) {
		l.paid = earliest
	}
	l.paid = l.paid.Add(time.Duration(float64(bytes) / float64(l.rate) * float64(time.Second)))
	wait := time.Until(l.paid)
	l.mu.Unlock()
	_ = backoff.Sleep(ctx, wait)
}
