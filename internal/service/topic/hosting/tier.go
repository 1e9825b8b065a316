package hosting

import (
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/topic/tier"
)

// withTier adds to a log's options what the tier holds. The log of a lost directory keeps the tier's start, because the copies
// below a log start are deleted.
func (s *Set) withTier(p logPlan, o partition.Options) partition.Options {
	o.TierStart, o.TierEnd = s.tierToContinue(p)
	if s.hasOneReplica(p) && !s.isMirroring(p) {
		o.LostEnd = max(p.recovered, p.watermark)
	}
	retained := max(o.TierStart, p.trimmed)
	if p.start < 0 || retained >= o.TierEnd {
		return o
	}
	o.TierStart = retained
	o.LogStart = -1
	s.env.Log.Warn("a partition without its directory keeps the records that are in tiered storage",
		"topic", p.topic, "partition", p.index, "first", retained, "last", o.TierEnd-1, "lost offsets", max(p.start-o.TierEnd, 0))
	return o
}

// tierToContinue returns the offsets in the tier that an empty log of a partition continues after. There are none while another
// node leads: a follower learns more from it, such as the state of producers.
func (s *Set) tierToContinue(p logPlan) (start, end int64) {
	view := s.meta.View()
	t, ok := view.TopicByID(p.id)
	if !ok || !p.config.RemoteStorageEnable {
		return 0, 0
	}
	if leader := view.Leader(t.Assignment(p.index)); leader >= 0 && leader != s.env.NodeID {
		return 0, 0
	}
	return tier.Stored(view, p.id, p.index)
}

// endsBeforeTier reports whether the only replica of a partition lacks records that the tier has, as after a restore from an old
// backup. Where there are several replicas, the election decides which log counts.
func (s *Set) endsBeforeTier(p logPlan, l *partition.Log) bool {
	start, end := s.tierToContinue(p)
	return start < end && l.Offsets().LogEnd < end && s.hasOneReplica(p)
}

func (s *Set) hasOneReplica(p logPlan) bool {
	t, exists := s.meta.View().TopicByID(p.id)
	return exists && len(t.Assignment(p.index).Replicas) < 2
}

// replaceOutdated sets a log aside, and opens a new one after the tier. Appends to the old one would reuse the tier's offsets.
func (s *Set) replaceOutdated(p logPlan, l *partition.Log) (*partition.Log, error) {
	end := l.Offsets().LogEnd
	to, err := s.data.SetLogAside(l)
	if err != nil {
		return nil, err
	}
	s.env.Metrics.StrayDirectories.Inc()
	s.env.Log.Error("a log that ends before its records in tiered storage was set aside",
		"topic", p.topic, "partition", p.index, "log end", end, "to", to)
	p.summary = nil
	p, err = s.prepare(p)
	if err != nil {
		return nil, err
	}
	return partition.Open(s.logOptions(p))
}
