package placement

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
)

// Electable reports whether a node is running with every committed record of a partition.
func Electable(view *meta.State, a meta.Assignment, node int32) bool {
	b, ok := view.Broker(node)
	return ok && b.State == meta.BrokerActive && b.Epoch <= a.Verified && slices.Contains(a.InSync, node)
}

// Successor returns the first electable replica that is not excluded, or -1.
func Successor(view *meta.State, a meta.Assignment, excluded ...int32) int32 {
	for _, node := range a.Replicas {
		if Electable(view, a, node) && !slices.Contains(excluded, node) {
			return node
		}
	}
	return -1
}

// WithLeader returns the assignment led by an electable node, or by -1.
func WithLeader(a meta.Assignment, node int32) meta.Assignment {
	a.Leader = node
	return withoutEntries(a, isReport)
}

func elect(view *meta.State, t *meta.Topic, a meta.Assignment, p Policy) (next meta.Assignment, changed bool) {
	healthy := Electable(view, a, a.Leader)
	if healthy && !p.PreferLeaders && !slices.Contains(p.Drained, a.Leader) {
		return a, false
	}
	node := Successor(view, a, p.Drained...)
	if node < 0 && !healthy {
		node = Successor(view, a)
	}
	if node >= 0 {
		return WithLeader(a, node), node != a.Leader
	}
	if b, ok := view.Broker(view.Leader(a)); ok && b.Alive() {
		return a, false // drained or stopping, but there is nobody to take over
	}
	if next, ok := electByLogs(view, a, p.AwaitReplicas, p.minInSync(t)); ok {
		return next, true
	}
	if !p.AwaitReplicas && p.Unclean != nil && p.Unclean(t) {
		if next, ok := ElectUnclean(view, a); ok {
			return next, true
		}
	}
	return WithLeader(a, -1), a.Leader >= 0
}

// electByLogs elects the longest log among the candidates when none is electable as it is: they have restarted, or are only
// eligible. That log has every committed record if any of those compared has.
func electByLogs(view *meta.State, a meta.Assignment, await bool, minInSync int) (meta.Assignment, bool) {
	if len(a.Replicas) == 1 && len(a.InSync) == 1 && len(a.Suspect) == 0 && active(view, a.InSync[0]) {
		return WithLeader(WithInSync(view, a, a.InSync, minInSync), a.InSync[0]), true
	}
	candidates := Candidates(a)
	all, ends := logEnds(view, a, a.Replicas), logEnds(view, a, candidates)
	intact := slices.ContainsFunc(ends, func(e meta.LogEnd) bool { return !slices.Contains(a.Suspect, e.Node) })
	if (await && len(all) < len(a.Replicas)) || (!intact && len(ends) < len(candidates)) {
		return a, false
	}
	// A log that continues a candidate's contains it, and may hold what that one has lost unnoticed.
	all = slices.DeleteFunc(all, func(e meta.LogEnd) bool { return !continuesOne(e, ends) })
	return electLongest(view, a, all, minInSync)
}

// continuesOne reports whether a log contains one of the others. Empty ones count only if all are empty.
func continuesOne(log meta.LogEnd, others []meta.LogEnd) bool {
	allEmpty := len(others) > 0
	for _, other := range others {
		if log.LeaderEpoch == other.LeaderEpoch && log.Offset >= other.Offset {
			return true
		}
		allEmpty = allEmpty && other.Offset == 0
	}
	return allEmpty
}

// ElectUnclean elects the running replica with the longest log, which may lack committed records. It reports false if
// no replica has reported its log.
func ElectUnclean(view *meta.State, a meta.Assignment) (meta.Assignment, bool) {
	return electLongest(view, a, logEnds(view, a, a.Replicas), 1) // the former candidates may diverge from it
}

// MarkRewind returns the commands that go with a change of an assignment whose new leader may lack committed records: it was no
// candidate, or may have lost records itself.
func MarkRewind(view *meta.State, t *meta.Topic, partition int32, next meta.Assignment) []meta.Command {
	a := t.Assignment(partition)
	isIntact := slices.Contains(Candidates(a), next.Leader) && !slices.Contains(a.Suspect, next.Leader)
	if next.Leader < 0 || isIntact || Electable(view, a, next.Leader) {
		return nil
	}
	return []meta.Command{rewindstate.Mark{Topic: t.ID, Partition: partition, Epoch: t.LeaderEpoch(partition) + 1}.Put()}
}

// logEnds returns what the running processes of some replicas reported, in order of preference.
func logEnds(view *meta.State, a meta.Assignment, among []int32) (ends []meta.LogEnd) {
	for _, node := range a.Replicas {
		b, _ := view.Broker(node)
		for _, e := range a.LogEnds {
			if e.Node == node && e.BrokerEpoch == b.Epoch && active(view, node) && slices.Contains(among, node) {
				ends = append(ends, e)
			}
		}
	}
	return ends
}

func electLongest(view *meta.State, a meta.Assignment, ends []meta.LogEnd, minInSync int) (meta.Assignment, bool) {
	if len(ends) == 0 {
		return a, false
	}
	longest := slices.MaxFunc(ends, func(x, y meta.LogEnd) int {
		return cmp.Or(cmp.Compare(x.LeaderEpoch, y.LeaderEpoch), cmp.Compare(x.Offset, y.Offset))
	})
	// A log whose records have all expired has no epoch. Only committed records expire, so its end counts.
	for _, e := range ends {
		if e.LeaderEpoch < 0 && e.Offset > longest.Offset {
			longest = e
		}
	}
	var inSync []int32
	for _, e := range ends {
		if e.LeaderEpoch == longest.LeaderEpoch && e.Offset == longest.Offset {
			inSync = append(inSync, e.Node)
		}
	}
	return WithLeader(WithInSync(view, a, inSync, minInSync), longest.Node), true
}

// WithLogEnd adds a replica's report to a partition without a leader.
func WithLogEnd(a meta.Assignment, end meta.LogEnd) (next meta.Assignment, changed bool) {
	if a.Leader >= 0 || slices.Contains(a.LogEnds, end) {
		return a, false
	}
	return withEntry(a, end), true
}

// Loss is what a replica knows about records missing from its log.
type Loss int

// The degrees of loss.
const (
	NoLoss       Loss = iota
	PossibleLoss      // it leads only after its log was compared with the others
	CertainLoss       // it is no longer in sync or eligible
)

// WithLoss records a replica's loss. A starting node does so before it registers.
func WithLoss(a meta.Assignment, node int32, loss Loss) (next meta.Assignment, changed bool) {
	switch {
	case loss == NoLoss || !slices.Contains(Candidates(a), node):
		return a, false
	case loss == PossibleLoss:
		changed = len(a.Replicas) > 1 && !slices.Contains(a.Suspect, node)
		a.Suspect = append(without(a.Suspect, node), node)
		return a, changed
	case a.Leader == node:
		a = WithLeader(a, -1)
	}
	a.InSync, a.Eligible = without(a.InSync, node), without(a.Eligible, node)
	return a, true
}

// Review returns what a leader checks its in-sync set against.
func Review(view *meta.State, a meta.Assignment, now time.Time, maxLag time.Duration) isr.Review {
	return isr.Review{Version: a.Version, Verified: a.Verified, Now: now, MaxLag: maxLag, Broker: func(node int32) (uint64, bool) {
		b, ok := view.Broker(node)
		return b.Epoch, ok && b.State == meta.BrokerActive
	}}
}
