package consumergroup

// Description is a snapshot of a group. Its slices and maps are read-only.
type Description struct {
	State              string
	Epoch, TargetEpoch int32
	Assignor           string
	Members            []Member
	Rebalances         int64 // target assignments computed since the group was loaded
}

// Describe returns a snapshot.
func (g *Group) Describe() Description {
	d := Description{
		State: g.State(), Epoch: g.epoch.Epoch, TargetEpoch: g.target.Epoch, Assignor: g.preferredAssignor(), Rebalances: g.rebalances,
		Members: make([]Member, len(g.ordered)),
	}
	for i, m := range g.ordered {
		d.Members[i] = m.Member
	}
	return d
}

// State returns Kafka's name for the state of the group.
func (g *Group) State() string {
	switch {
	case len(g.members) == 0:
		return "Empty"
	case g.epoch.Epoch > g.target.Epoch:
		return "Assigning"
	}
	for _, m := range g.ordered {
		if !g.converged(m) {
			return "Reconciling"
		}
	}
	return "Stable"
}

// Len is the number of members.
func (g *Group) Len() int { return len(g.members) }

// AllClassic reports whether the group has members and all of them speak the classic protocol.
func (g *Group) AllClassic() bool { return g.classic > 0 && g.classic == len(g.members) }

// EmptySince returns when a group without members lost its last one, in ms since 1970, or 0.
func (g *Group) EmptySince() int64 {
	if len(g.members) > 0 {
		return 0
	}
	return g.target.AtMs
}
