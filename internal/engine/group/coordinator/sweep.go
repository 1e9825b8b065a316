package coordinator

import (
	"maps"
	"slices"
)

// The sweep removes expired offsets, offsets of deleted topics, and groups with nothing left. It takes one step a group,
// so that it delays no request for long.

// sweepAtOnce is how many offsets one step removes at most.
const sweepAtOnce = 1000

func (s *Shard) sweeping() bool { return s.sweep.IsSet() || len(s.toSweep) > 0 }

// sweepLater sets the time of the next sweep. A shard without groups needs none.
func (s *Shard) sweepLater() { s.timers.Set(&s.sweep, s.now+s.config.SweepMs) }

// sweepSoon begins a sweep, or restarts the current one.
func (s *Shard) sweepSoon() {
	s.toSweep = nil
	s.timers.Set(&s.sweep, s.now)
}

// sweepNext sweeps one group.
func (s *Shard) sweepNext() {
	if len(s.groups) > 0 && s.saveUptime() {
		s.timers.Set(&s.sweep, s.now)
		return
	}
	if len(s.toSweep) == 0 {
		for _, g := range s.sortedGroups() {
			s.toSweep = append(s.toSweep, g.id)
		}
	}
	if len(s.toSweep) == 0 {
		return
	}
	id := s.toSweep[0]
	more := false
	if g := s.groups[id]; g != nil {
		more = s.sweepGroup(g)
	}
	if !more {
		s.toSweep = s.toSweep[1:]
	}
	if len(s.toSweep) > 0 {
		s.timers.Set(&s.sweep, s.now)
		return
	}
	s.toSweep = nil
	if len(s.groups) > 0 {
		s.sweepLater()
	}
}

// sweepGroup removes what has expired of a group. It reports whether there may be more.
func (s *Shard) sweepGroup(g *group) (more bool) {
	if g.share != nil {
		g.sweepShares()
		return false
	}
	expired := g.expired()
	var records []OffsetRecord
	left := 0
	for _, topic := range slices.Sorted(maps.Keys(g.offsets)) {
		isRetained := s.isRetained(topic)
		for _, p := range slices.Sorted(maps.Keys(g.offsets[topic])) {
			o := g.offsets[topic][p]
			gone := !s.config.TopicExists(topic, o.TopicID) || (!isRetained && expired(topic, o))
			switch {
			case !gone || s.unstable(g.id, topic, p):
				left++
			case len(records) == sweepAtOnce:
				left, more = left+1, true
			default:
				records = append(records, OffsetRecord{Group: g.id, Topic: topic, Partition: p})
			}
		}
	}
	if left == 0 && g.isEmpty() && len(g.pending) == 0 && len(s.unstableOffsets(g.id)) == 0 {
		s.append(g.tombstones()...)
		s.settled(func(err error) {
			if err == nil {
				s.drop(g)
			}
		})
		return false
	}
	if len(records) == 0 {
		return false
	}
	s.appendOffsets(records)
	s.settled(func(err error) {
		if err != nil { // do not retry at once: the log accepts nothing
			s.toSweep = nil
			s.sweepLater()
		}
	})
	return more
}

// expired returns the rule by which offsets of a group expire now (KIP-211). In a group without members they expire from
// the time that it lost the last one or the offset was committed; in a group of consumers, if nobody reads the topic; in
// other groups with members, never. An offset with an expiry time set by its client expires then, where it could expire
// at all. Only the time with a coordinator counts.
func (g *group) expired() func(topic string, o *stored) bool {
	uptime := g.shard.uptime()
	over := func(o *stored, since int64) bool {
		if o.ExpireMs >= 0 {
			return g.shard.wall() >= o.ExpireMs && uptimeSince(uptime, o.CommitMs) >= o.ExpireMs-o.CommitMs
		}
		return uptimeSince(uptime, since) >= g.shard.config.RetentionMs
	}
	switch {
	case g.shard.config.MayExpire != nil && !g.shard.config.MayExpire():
	case g.consumer != nil:
		return func(topic string, o *stored) bool {
			return !g.consumer.Subscribed(topic) && over(o, max(o.lastCommitMs(), g.consumer.EmptySince()))
		}
	case g.state == Empty:
		return func(_ string, o *stored) bool { return over(o, max(o.lastCommitMs(), g.emptySince())) }
	case g.state == Stable && g.protocolType == consumerProtocol:
		subscribed := g.subscribed()
		return func(topic string, o *stored) bool { return !subscribed(topic) && over(o, o.lastCommitMs()) }
	}
	return func(string, *stored) bool { return false }
}

// isRetained reports whether no offset of a topic may expire yet.
func (s *Shard) isRetained(topic string) bool {
	return s.config.RetainFromMs != nil && s.config.RetainFromMs(topic) > max(s.wall()-s.config.RetentionMs, 0)
}

// emptySince returns when a group lost its last member, or -1 for one that never had any.
func (g *group) emptySince() int64 {
	if g.protocolType == "" {
		return -1
	}
	return g.sinceMs
}
