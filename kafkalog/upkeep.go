package kafkalog

import (
	"context"
	"errors"
	"math"
	"time"
)

// Upkeep does all that a log without replicas needs from time to time, so call it every minute or so. It syncs the log, applies
// retention, compacts if that is due, forgets idle producers, and unlinks the files whose FileDeleteDelayMs has passed.
//
// Only whole segments are removed or compacted. So Upkeep starts a new segment once the active one has a record older than SegmentMs,
// RetentionMs or MaxCompactionLagMs, or is larger than RetentionBytes. A record is thus gone after at most twice the retention.
//
// It blocks on the device, and ctx ends a compaction. Appends and reads continue meanwhile. A step that fails does not keep the others from
// running. Errors are those of [Log.Roll], [Log.Tick], [Log.Compact] and [Log.Maintain], and an [*ArgumentError] for a retention that
// the Policy ignores. A log with replicas needs those calls instead, since only its owner knows the high watermark.
func (l *Log) Upkeep(ctx context.Context, now time.Time) error {
	if err := l.open(); err != nil {
		return err
	}
	c := l.config.Load()
	rolled := l.rollForUpkeep(c, now)
	end, synced := l.SyncTo()
	if synced != nil {
		end = l.flushed.Load()
	}
	retained := l.Tick(now, end)
	compacted := l.compactWhileDue(ctx, now, l.LastStable(end))
	if c.ProducerExpirationMs < math.MaxInt64/int64(time.Millisecond) {
		l.RemoveExpiredProducers(now, time.Duration(c.ProducerExpirationMs)*time.Millisecond)
	}
	return errors.Join(rolled, synced, retained, compacted, l.Maintain(now), c.checkRetention())
}

// rollForUpkeep seals the active segment if retention or compaction would otherwise wait for appends to fill it.
func (l *Log) rollForUpkeep(c *Config, now time.Time) error {
	age := c.segmentAge()
	if c.Policy.Has(PolicyDelete) && !c.RemoteStorage {
		if c.RetentionBytes >= 0 && l.view.Load().active().size.Load() > c.RetentionBytes {
			_, err := l.Roll()
			return err
		}
		if c.RetentionMs >= 0 {
			age = min(age, max(c.RetentionMs, 1))
		}
	}
	return l.rollIfOlder(now, age)
}

// compactWhileDue repeats passes, since one ends when its offset map is full.
func (l *Log) compactWhileDue(ctx context.Context, now time.Time, lastStable int64) error {
	for cleanBelow := int64(-1); l.config.Load().Policy.Has(PolicyCompact); {
		due, err := l.CompactionDue(now, lastStable)
		if err != nil || !due {
			return err
		}
		done, err := l.Compact(ctx, CompactionOptions{Now: now, LastStable: lastStable})
		if err != nil || !done.Installed || done.CleanBelow <= cleanBelow {
			return err
		}
		cleanBelow = done.CleanBelow
	}
	return nil
}
