package stream

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
)

// run compacts until ctx ends or the node is fenced. It returns when both jobs have stopped, which is within one object.
func (c *compactor) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var jobs sync.WaitGroup
	jobs.Go(func() { c.runSets(ctx, cancel) })
	jobs.Go(func() { c.runObjects(ctx, cancel) })
	jobs.Wait()
}

func (c *compactor) runSets(ctx context.Context, stop func()) {
	if c.config.interval <= 0 {
		return
	}
	failures := 0
	first := min(c.config.interval, max(c.config.warmUp, c.config.interval-time.Since(c.oldestData())))
	for next := first; backoff.Sleep(ctx, next) == nil; {
		more, err := c.setRound(ctx)
		if c.ends(ctx, err, stop) {
			return
		}
		switch {
		case pace.Retriable(err): // for example an upload in parts that has to start again
			next = backoff.Policy{Min: c.config.repeat, Max: c.config.interval}.Delay(failures)
			failures++
			continue
		case more:
			next = c.config.repeat
		default:
			next = c.config.interval
		}
		failures = 0
	}
}

// ends reports a failed round, and returns whether it was the last one: the node is fenced, or the engine stops.
func (c *compactor) ends(ctx context.Context, err error, stop func()) bool {
	switch {
	case ctx.Err() != nil:
		return true
	case errors.Is(err, catalog.ErrNodeEpochMismatch), errors.Is(err, ErrEngineFailed):
		stop()
		if c.fenced != nil {
			c.fenced(err)
		}
		return true
	case err != nil:
		c.events.compactionFailed(err)
	}
	return false
}

// runObjects passes over the node's streams repeatedly.
func (c *compactor) runObjects(ctx context.Context, stop func()) {
	if c.config.minorInterval <= 0 {
		return
	}
	streams := streamSchedule{}
	last := c.oldestData()
	major, purged := last, last
	tick := min(c.config.minorInterval, max(c.config.warmUp, time.Second))
	streams.update(c.ownStreams(), time.Now())
	for backoff.Sleep(ctx, tick) == nil {
		ids := c.ownStreams()
		streams.update(ids, time.Now())
		if time.Since(last) < c.config.minorInterval {
			continue
		}
		last = time.Now()
		isMajor := c.config.majorInterval > 0 && time.Since(major) >= c.config.majorInterval
		if isMajor {
			major = time.Now()
		}
		purges := isMajor || time.Since(purged) >= c.config.interval
		if purges {
			purged = last
		}
		for _, id := range ids {
			isWarm := last.Sub(streams[id].seen) >= c.config.warmUp // CP-16
			if isWarm && c.ends(ctx, c.scheduledRound(ctx, id, streams[id], purges, isMajor), stop) {
				return
			}
		}
	}
}

// scheduledRound is streamRound without the reads of a purge that has already found nothing to do in a closed stream.
func (c *compactor) scheduledRound(ctx context.Context, id catalog.StreamID, s *scheduledStream, purges, major bool) error {
	if row, _ := c.catalog.View().Stream(id); row.Opened || !purges {
		return c.streamRound(ctx, id, purges, major)
	}
	head := c.headOf(id)
	err := c.streamRound(ctx, id, head != s.purged, major)
	if err == nil && c.headOf(id) == head {
		s.purged = head
	}
	return err
}

// streamRound runs the passes over one stream's objects. A merge often leaves nothing to purge. Linking comes last, so that
// a composite does not hide from metadata that its first component holds dead records.
func (c *compactor) streamRound(ctx context.Context, s catalog.StreamID, purges, major bool) error {
	err := c.events.maintained(ctx, "minor", s, c.objectRound(ctx, s, false))
	if err == nil && purges {
		err = c.events.maintained(ctx, "purge", s, c.purgeStream(ctx, s))
	}
	if err == nil && major {
		err = c.events.maintained(ctx, "major", s, c.objectRound(ctx, s, true))
	}
	return err
}
