package node

import (
	"cmp"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/observe"
	"github.com/tidemark-io/tidemark/internal/service/topic/hosting"
)

// overview describes the node for the status page. It may be called before the node is ready, and then returns what is
// known so far.
func (n *baseStage) overview() admin.Overview {
	o := admin.Overview{
		Version: n.config.Version, Node: n.config.NodeID, Started: n.began, Now: n.clock.Machine(),
		Healthy: n.status.Health() == nil, Readiness: n.status.Readiness(),
		Listeners: []admin.Listener{}, Groups: []admin.Group{}, Topics: []backend.TopicUsage{},
	}
	n.shown.mu.Lock()
	o.Cluster = n.shown.cluster
	partitions, groups := n.shown.partitions, n.shown.groups
	o.Listeners = append(o.Listeners, n.shown.listeners...)
	n.shown.mu.Unlock()
	if partitions != nil {
		o.Disk, o.Topics = partitions.Overview()
	}
	if groups != nil {
		o.Groups = shownGroups(groups())
	}
	return o
}

// shown is what the status page knows about a node that is starting.
type shown struct {
	mu         sync.Mutex
	cluster    string
	listeners  []admin.Listener
	partitions *hosting.Set
	groups     func() []observe.GroupState
}

// show updates what the status page knows.
func (n *baseStage) show(change func(s *shown)) {
	n.shown.mu.Lock()
	defer n.shown.mu.Unlock()
	change(&n.shown)
}

// shownGroups lists the groups for the status page, by name.
func shownGroups(states []observe.GroupState) []admin.Group {
	groups := make([]admin.Group, 0, len(states))
	for _, s := range states {
		sum, most := s.Lag()
		groups = append(groups, admin.Group{Name: s.Name, State: s.State, Members: s.Members, Lag: sum, MaxLag: most})
	}
	slices.SortFunc(groups, func(a, b admin.Group) int { return cmp.Compare(a.Name, b.Name) })
	return groups
}

// groupMetricsSwitch lets administrators change how detailed the metrics of groups are.
func (n *baseStage) groupMetricsSwitch() *admin.Switch {
	s := &admin.Switch{
		Get: func() string { return string(n.groupDetail.Get()) },
		Set: func(word string) { n.groupDetail.Set(observe.GroupDetail(word)) },
	}
	for _, d := range observe.GroupDetails() {
		s.Words = append(s.Words, string(d))
	}
	return s
}
