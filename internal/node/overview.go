package node

import (
	"cmp"
	"net"
	"slices"

	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// describe fills in what the status page knows from the beginning.
func (n *baseStage) describe(o *admin.Overview) {
	o.Version, o.Started, o.Now = n.config.Version, n.began, n.clock.Machine()
}

func (n *baseStage) showListener(name string, bound net.Addr, advertised string) {
	l := admin.Listener{Name: name, Address: bound.String(), Advertised: advertised}
	n.status.overview.Add(func(o *admin.Overview) { o.Listeners = append(o.Listeners, l) })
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
