package hosting

import "github.com/tidemark-io/tidemark/internal/topic/tier"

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
