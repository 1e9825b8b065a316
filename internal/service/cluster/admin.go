package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

var errNamedTwice = fmt.Errorf("%w: the partition is named twice", partition.ErrInvalidArgument)

// edit returns the next assignment of the i-th partition of a request.
type edit func(view *meta.State, i int, a meta.Assignment) (meta.Assignment, error)

// change edits partitions, again if the controller or a leader changes them meanwhile.
func (m *Member) change(ctx context.Context, ids []backend.PartitionID, f edit) []error {
	defer m.Propagate(ctx)
	errs, done := make([]error, len(ids)), make([]bool, len(ids))
	for {
		view := m.o.Meta.View()
		var marks, commands []meta.Command
		var proposed []int
		seen := map[backend.PartitionID]bool{}
		for i, id := range ids {
			if done[i] {
				continue
			}
			change := meta.PartitionChange{Partition: id.Index}
			if t, ok := view.TopicByID(id.Topic); !ok {
				errs[i] = backend.ErrUnknownTopicID
			} else if seen[id] {
				errs[i] = errNamedTwice
			} else {
				a := t.Assignment(id.Index)
				change.Assignment, errs[i] = f(view, i, a)
				change.SkipEpochs = placement.ElectionGap(view, a, change.Assignment)
				if errs[i] == nil {
					marks = append(marks, placement.MarkRewind(view, t, id.Index, change.Assignment)...)
				}
			}
			done[i] = errs[i] != nil
			seen[id] = true
			if !done[i] {
				proposed = append(proposed, i)
				commands = append(commands, meta.ChangePartitions{ID: id.Topic, Changes: []meta.PartitionChange{change}})
			}
		}
		if commands == nil {
			return errs
		}
		results, err := m.o.Meta.Propose(ctx, append(marks, commands...)...)
		if err == nil {
			results = results[len(marks):]
		}
		for j, i := range proposed {
			errs[i] = err
			if err == nil {
				errs[i] = results[j].Err()
			}
			done[i] = errs[i] != nil || results[j].Count == 1
		}
	}
}

// ElectLeaders implements [backend.Cluster].
func (m *Member) ElectLeaders(ctx context.Context, ids []backend.PartitionID, unclean bool) []error {
	return byStorage(m, ids, func(id backend.PartitionID) meta.TopicID { return id.Topic },
		func(ids []backend.PartitionID) []error { return m.electOnDisk(ctx, ids, unclean) },
		func(ids []backend.PartitionID) []error { return m.electOnStore(ctx, ids, unclean) })
}

func (m *Member) electOnDisk(ctx context.Context, ids []backend.PartitionID, unclean bool) []error {
	return m.change(ctx, ids, func(view *meta.State, i int, a meta.Assignment) (meta.Assignment, error) {
		leader := view.Leader(a)
		switch {
		case len(a.Replicas) == 0, leader == a.Replicas[0], unclean && (leader >= 0 || placement.Successor(view, a) >= 0):
			return a, backend.ErrElectionNotNeeded
		case unclean:
			next, ok := placement.ElectUnclean(view, a)
			if !ok {
				return a, backend.ErrNoEligibleLeader
			}
			t, _ := view.TopicByID(ids[i].Topic)
			m.o.Env.Log.Warn("unclean leader election: committed records may be lost", "topic", t.Name, "partition", ids[i].Index, "leader", next.Leader)
			return next, nil
		case !placement.Electable(view, a, a.Replicas[0]):
			return a, backend.ErrPreferredUnavailable
		}
		return placement.WithLeader(a, a.Replicas[0]), nil
	})
}

// Reassign implements [backend.Cluster].
func (m *Member) Reassign(ctx context.Context, moves []backend.Reassignment) []error {
	return byStorage(m, moves, func(move backend.Reassignment) meta.TopicID { return move.Topic },
		func(moves []backend.Reassignment) []error { return m.reassignOnDisk(ctx, moves) },
		func(moves []backend.Reassignment) []error { return m.reassignOnStore(ctx, moves) })
}

func (m *Member) reassignOnDisk(ctx context.Context, moves []backend.Reassignment) []error {
	ids := make([]backend.PartitionID, len(moves))
	for i, move := range moves {
		ids[i] = move.PartitionID
	}
	return m.change(ctx, ids, func(view *meta.State, i int, a meta.Assignment) (meta.Assignment, error) {
		target := moves[i].Replicas
		switch {
		case target == nil && len(a.Target) == 0:
			return a, backend.ErrNoReassignment
		case target == nil:
			next := placement.Reassign(a, placement.Original(a))
			if t, _ := view.TopicByID(ids[i].Topic); topicview.InternalTopic(t.Name) { // cancelling must not end their growth
				next.Wanted = max(next.Wanted, min(a.Wanted, DefaultReplicationFactor))
			}
			return next, nil
		case len(a.Replicas) == 0:
			return a, fmt.Errorf("%w: the partition has no replicas on disk: it is a table's changelog, or has just moved", backend.ErrInvalidAssignment)
		}
		return placement.Reassign(a, target), checkTarget(view, target)
	})
}

func checkTarget(view *meta.State, target []int32) error {
	if len(target) == 0 {
		return fmt.Errorf("%w: the list of replicas is empty", backend.ErrInvalidAssignment)
	}
	for j, node := range target {
		if _, ok := view.Broker(node); !ok || slices.Contains(target[:j], node) {
			return fmt.Errorf("%w: node %d is not registered, or is named twice", backend.ErrInvalidAssignment, node)
		}
	}
	return nil
}

// Unregister implements [backend.Cluster].
func (m *Member) Unregister(ctx context.Context, node int32) error {
	defer m.Propagate(ctx)
	if err := m.checkQuorumWithout(ctx, node); err != nil {
		return err
	}
	_, err := m.o.Meta.Do(ctx, meta.UnregisterBroker{Node: node})
	unknown := errors.Is(err, meta.NodeEpochMismatch)
	switch {
	case errors.Is(err, meta.InvalidArgument):
		return backend.ErrNodeRunning
	case err != nil && !unknown:
		return err
	}
	voted, err := m.removeVoter(ctx, node)
	if err == nil && unknown && !voted {
		return backend.ErrUnknownNode
	}
	return err
}
