package hosting

import (
	"github.com/tidemark-io/tidemark/internal/topic/tier"
	"github.com/tidemark-io/tidemark/partition"
)

// withTier adds to a log's options what the tier holds. The log of a lost directory keeps the tier's start, because the copies
// below a log start are deleted.
func (s *Set) withTier(p logPlan, o partition.Options) partition.Options {
	o.TierStart, o.TierEnd = s.tierToContinue(p)
	retained := max(o.TierStart, p.trimmed)
	if p.start < 0 || retained >= o.TierEnd {
		return o
	}
	o.TierStart = retained
	o.LostEnd = p.start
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
