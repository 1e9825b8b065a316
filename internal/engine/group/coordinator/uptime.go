package coordinator

import "slices"

// Nobody can commit while a partition has no coordinator, so only the time with one counts towards the expiry of offsets. Each
// coordinator saves its time in the partition, which keeps it true of a partition that is restored from a copy. What is not saved
// does not count, so offsets can expire late but never early.

// uptimeSteps is how often a coordinator saves its time in one retention. It also bounds the number of periods.
const uptimeSteps = 100

// Period is a span of time, in ms since 1970.
type Period struct{ FromMs, ToMs int64 }

// UptimeRecord has the latest periods in which the partition had a coordinator. They are in order, and do not overlap.
type UptimeRecord struct{ Periods []Period }

func (UptimeRecord) isRecord() {}

// uptime returns the periods of earlier coordinators and that of this one, as far back as the retention needs them.
func (s *Shard) uptime() []Period {
	own := Period{FromMs: s.loadedAt + s.skew, ToMs: s.wall()}
	periods, total := []Period{own}, own.ToMs-own.FromMs
	for _, p := range slices.Backward(s.earlierUptime) {
		p.ToMs = min(p.ToMs, own.FromMs) // a clock may have been ahead
		if p.FromMs < p.ToMs && total < s.config.RetentionMs {
			periods = append(periods, p)
			total += p.ToMs - p.FromMs
		}
	}
	slices.Reverse(periods)
	return periods
}

// uptimeSince returns the ms of some periods that lie after a time.
func uptimeSince(periods []Period, sinceMs int64) (ms int64) {
	for _, p := range periods {
		ms += max(p.ToMs-max(p.FromMs, sinceMs), 0)
	}
	return ms
}

// saveUptime appends the record if that is due, and reports whether it was. After a failure, the next record has that time too.
func (s *Shard) saveUptime() bool {
	if s.now-s.uptimeSavedAt <= s.config.RetentionMs/uptimeSteps {
		return false
	}
	s.uptimeSavedAt = s.now
	periods := s.uptime()
	s.append(UptimeRecord{Periods: periods})
	s.settled(func(err error) {
		if err == nil {
			s.savedUptime = periods
		}
	})
	return true
}
