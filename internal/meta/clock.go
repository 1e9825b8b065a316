package meta

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
)

// ClockLead returns how far the log's clock is ahead of [Options].Now. It is 0 for up to a minute, and while the time is not known.
func (l *Log) ClockLead() time.Duration {
	lead := time.UnixMilli(l.View().clockMs).Sub(l.o.Now())
	if lead <= clock.MaxLead || !l.o.KnowsTime() {
		return 0
	}
	return lead
}

// RewindClock proposes [RewindClock] if there is a [Log.ClockLead], and returns the step. It does nothing below [LevelRelease090]: a
// node of an earlier release could not apply the command, and may be the one whose clock is ahead.
func (l *Log) RewindClock(ctx context.Context) (time.Duration, error) {
	if l.ClockLead() == 0 || l.View().Level() < LevelRelease090 {
		return 0, nil
	}
	result, err := l.Do(ctx, RewindClock{})
	return time.Duration(result.Count) * time.Millisecond, err
}

// stamp returns the time for an entry. A process that does not know the time continues the log's clock at the rate of its monotonic
// clock, so that garbage still ages, and never faster than time passes.
func (p *proposer) stamp() int64 {
	if p.log.o.KnowsTime() {
		p.continuedAt = time.Time{}
		return p.log.o.Now().UnixMilli()
	}
	now := p.log.o.Monotonic()
	if p.continuedAt.IsZero() || p.state.clockMs < p.continuedMs { // another process has set it back
		p.continuedAt = now
		p.continuedMs = p.state.clockMs
	}
	return p.continuedMs + now.Sub(p.continuedAt).Milliseconds()
}
