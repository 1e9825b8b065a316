package kafkalog

import (
	"time"

	"github.com/tidemark-io/tidemark/batch"
)

// Cleanable describes what a compaction would work on.
type Cleanable struct {
	CleanBytes int64 // compacted before
	DirtyBytes int64 // not compacted yet, and within reach
	// Due says that the dirty share exceeds MinCleanableRatio, that a dirty record is older than MaxCompactionLagMs, or that the
	// tombstones which the last pass kept have all expired.
	Due bool

	from, to int64 // the dirty offsets
	expired  bool
}

// Ratio returns the dirty share of the bytes, from 0 to 1.
func (c Cleanable) Ratio() float64 {
	return float64(c.DirtyBytes) / float64(max(c.CleanBytes+c.DirtyBytes, 1))
}

// CompactionDue is the Due field of [Log.Cleanable].
func (l *Log) CompactionDue(now time.Time, lastStable int64) (bool, error) {
	c, err := l.Cleanable(now, lastStable)
	return c.Due, err
}

// Cleanable measures the sealed segments that lie wholly below lastStable and the delivery watermark and are older than
// MinCompactionLagMs. It ignores the cleanup policy. It reads from the device only if a lag is configured. Errors are
// [ErrClosed] and of class [ErrStorage].
func (l *Log) Cleanable(now time.Time, lastStable int64) (Cleanable, error) {
	for {
		if err := l.open(); err != nil {
			return Cleanable{}, err
		}
		v := l.view.Load()
		c, err := l.cleanable(v, l.config.Load(), now.UnixMilli(), lastStable)
		if !l.viewChanged(v, err) {
			return c, err
		}
	}
}

func (l *Log) cleanable(v *view, conf *Config, now, limit int64) (Cleanable, error) {
	limit = min(limit, l.DeliveryWatermark())
	state := l.cleanerState()
	c := Cleanable{from: max(state.cleanBelow, v.localStart())}
	for i, s := range v.segments[:len(v.segments)-1] {
		end := v.segments[i+1].base
		if end > limit {
			break
		}
		if end > c.from {
			recent, overdue, err := s.compactionLag(conf, now)
			if err != nil {
				return Cleanable{}, err
			}
			if recent {
				break
			}
			c.DirtyBytes += s.size.Load()
			c.Due = c.Due || overdue
		}
		if s.base < c.from {
			c.CleanBytes += s.size.Load()
		}
		c.to = end
	}
	c.expired = c.CleanBytes > 0 && c.to >= c.from && state.lastHorizon > 0 && state.lastHorizon <= now && !l.cleaner.keepDeletions.Load()
	c.Due = c.Due || c.expired || c.Ratio() > conf.MinCleanableRatio
	return c, nil
}

// RollIfOverdue rolls the active segment if its first batch is older than MaxCompactionLagMs, so that an idle log is compacted too.
// It returns the errors of [Log.Roll].
func (l *Log) RollIfOverdue(now time.Time) error {
	return l.rollIfOlder(now, l.config.Load().MaxCompactionLagMs)
}

func (l *Log) rollIfOlder(now time.Time, ageMs int64) error {
	v := l.view.Load()
	if v.active().size.Load() == 0 {
		return nil
	}
	_, overdue, err := v.active().compactionLag(&Config{MaxCompactionLagMs: ageMs}, now.UnixMilli())
	switch {
	case l.viewChanged(v, err):
		return nil
	case err == nil && overdue:
		_, err = l.Roll()
	}
	return err
}

// compactionLag compares the timestamps of a segment with the minimum and the maximum compaction lag.
func (s *segment) compactionLag(c *Config, now int64) (recent, overdue bool, err error) {
	if c.MinCompactionLagMs > 0 {
		if newest, err := s.age(); err != nil || newest > now-c.MinCompactionLagMs {
			return true, false, err
		}
	}
	if c.MaxCompactionLagMs > 0 && c.MaxCompactionLagMs < now {
		err = s.headers(s.base, func(h *batch.Header) bool {
			overdue = h.MaxTimestamp > 0 && h.MaxTimestamp < now-c.MaxCompactionLagMs
			return false
		})
	}
	return false, overdue, err
}
