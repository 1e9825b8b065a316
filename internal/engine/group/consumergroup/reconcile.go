package consumergroup

import (
	"maps"
	"slices"
)

func (g *Group) converged(m *member) bool { return m.Phase == Settled && m.Epoch == g.target.Epoch }

// reconcile moves a member towards its target. owned is what the member says it owns, or nil if it does not say. The
// result is whether its assigned partitions changed.
func (g *Group) reconcile(m *member, owned []Partition) (changed bool) {
	mayOwn := func(set Owned) bool { return len(set) > 0 && (owned == nil || slices.ContainsFunc(owned, set.has)) }
	if g.converged(m) || mayOwn(m.Revoking) {
		return false
	}
	next := Current{Epoch: m.Epoch, PreviousEpoch: m.PreviousEpoch, Assigned: make(Owned, len(m.Target))}
	lost := maps.Clone(m.Assigned)
	for _, p := range m.Target {
		if since, kept := m.Assigned[p]; kept {
			next.Assigned[p] = since
			delete(lost, p)
		}
	}
	if mayOwn(lost) {
		next.Phase, next.Revoking = Unrevoked, lost
		g.startDeadline(m)
	} else {
		g.advance(m, &next)
		g.host.Timers.Stop(&m.deadline)
	}
	changed = !maps.Equal(next.Assigned, m.Assigned)
	if changed || next.Epoch != m.Epoch || next.Phase != m.Phase {
		g.write(Record{CurrentKind, m.ID, &next})
	}
	return changed
}

// advance moves a member with nothing to revoke to the target epoch, and gives it those of its partitions that are free.
func (g *Group) advance(m *member, next *Current) {
	if m.Epoch != g.target.Epoch {
		next.Epoch, next.PreviousEpoch = g.target.Epoch, m.Epoch
	}
	for _, p := range m.Target {
		switch {
		case next.Assigned.has(p):
		case g.owners[p] == 0 || m.Revoking.has(p):
			next.Assigned[p] = next.Epoch
		default:
			next.Phase = Unreleased
		}
	}
}
