package backoff

import (
	"context"
	"sync"
	"time"
)

// Pacer holds its callers together to a rate of bytes. Unlike a token bucket it takes transfers of any size after they have
// happened, and each caller may have a rate of its own. It is safe for concurrent use. The zero value is ready.
type Pacer struct {
	once sync.Once
	// turn is held by the one caller that sleeps. The others work out their time after it, since its own may be forgiven.
	turn chan struct{}
	paid time.Time // when the bytes so far are within their rates; guarded by turn
}

// Wait returns once bytes that were transferred are within a rate in bytes a second, of which 0 is no limit. Up to credit
// of the idle time before counts for them. If ctx ends first, the rest of their time is forgiven, so that a higher rate takes
// effect at once.
func (p *Pacer) Wait(ctx context.Context, bytes int, rate int64, credit time.Duration) {
	if rate <= 0 || bytes <= 0 {
		return
	}
	p.once.Do(func() { p.turn = make(chan struct{}, 1) })
	earliest := time.Now().Add(-credit)
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return
	}
	if p.paid.Before(earliest) {
		p.paid = earliest
	}
	cost := time.Duration(float64(bytes) / float64(rate) * float64(time.Second))
	p.paid = p.paid.Add(cost)
	if Sleep(ctx, time.Until(p.paid)) != nil {
		p.paid = p.paid.Add(-max(time.Until(p.paid), 0))
	}
}
