package clock

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

const (
	tick = time.Second
	// The longest times between two comparisons while something is wrong, and while the time is not known.
	maxRetryInterval   = 30 * time.Second
	maxUnknownInterval = 4 * time.Second
	// Otherwise they follow each other at peerInterval, or at storeInterval if there is only the store, whose requests cost money.
	peerInterval  = time.Minute
	storeInterval = 10 * time.Minute
)

// Watch repeats the comparison until ctx ends, and logs when a warning begins or ends. It calls each once a second.
func (c *Clock) Watch(ctx context.Context, log *slog.Logger, each func(context.Context)) {
	compared := time.Now()
	retryInterval := tick
	for hasWarned := c.report(log, false); backoff.Sleep(ctx, tick) == nil; hasWarned = c.report(log, hasWarned) {
		interval := c.interval()
		if interval > 0 {
			retryInterval = tick
		}
		if !c.IsKnown() {
			retryInterval = min(retryInterval, maxUnknownInterval)
		}
		if time.Since(compared) >= max(interval, retryInterval) {
			c.compare(ctx, false)
			compared = time.Now()
			retryInterval = min(2*retryInterval, maxRetryInterval)
		}
		each(ctx)
	}
}

func (c *Clock) report(log *slog.Logger, hasWarned bool) (isWarning bool) {
	warning := c.State().Warning()
	if warning != "" && !hasWarned {
		log.Warn(warning)
	}
	if warning == "" && hasWarned {
		log.Info("this machine's clock is trusted again")
	}
	return warning != ""
}

// interval returns the time between two comparisons, or 0 while something is wrong or a source has yet to answer.
func (c *Clock) interval() time.Duration {
	sources := c.sources()
	isUnconfirmed := len(sources) > 0 && c.verdict.Load().agreed == nil
	switch {
	case isUnconfirmed || c.State() != (State{MayExpire: true}):
		return 0
	case slices.ContainsFunc(sources, func(s Source) bool { return !s.IsStore }):
		return peerInterval
	}
	return storeInterval
}
