package cluster

import (
	"context"
	"errors"
	"maps"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// byStorage passes the requests about object topics to onStore and the others to onDisk, and returns their errors in order.
func byStorage[T any](m *Member, requests []T, topicOf func(T) meta.TopicID, onDisk, onStore func([]T) []error) []error {
	topics := m.o.Catalog.View(m.o.Meta.View())
	errs := make([]error, len(requests))
	run := func(object bool, execute func([]T) []error) {
		var chosen []T
		var places []int
		for i, r := range requests {
			if t, ok := topics.ByID(topicOf(r)); object == (ok && t.Config.Storage == topicconfig.StorageObject) {
				chosen, places = append(chosen, r), append(places, i)
			}
		}
		if len(chosen) == 0 {
			return
		}
		for i, err := range execute(chosen) {
			errs[places[i]] = err
		}
	}
	run(false, onDisk)
	run(true, onStore)
	return errs
}

// electOnStore waits for elections of object partitions, which the controller holds without being asked.
func (m *Member) electOnStore(ctx context.Context, ids []backend.PartitionID, unclean bool) []error {
	view := m.o.Meta.View()
	errs := make([]error, len(ids))
	waited := false
	for i, id := range ids {
		if errs[i] = m.checkElection(view, id, unclean); errs[i] == nil {
			errs[i] = m.awaitElection(ctx, id, unclean)
			waited = true
		}
	}
	if waited {
		m.Propagate(ctx)
	}
	return errs
}

// checkElection returns nil if an object partition is about to get the leader that an election asks for.
func (m *Member) checkElection(view *meta.State, id backend.PartitionID, unclean bool) error {
	t, ok := m.o.Catalog.View(view).ByID(id.Topic)
	if !ok {
		return backend.ErrUnknownTopicID
	}
	p := t.Partitions[id.Index]
	switch {
	case p.Leader >= 0 && (unclean || p.Leader == p.Replicas[0]):
		return backend.ErrElectionNotNeeded
	case !unclean && p.Leader >= 0 && placement.AssignedLeader(view, placement.Drained(view), p.Replicas) != p.Replicas[0]:
		return backend.ErrPreferredUnavailable
	}
	return nil
}

func (m *Member) awaitElection(ctx context.Context, id backend.PartitionID, unclean bool) error {
	for view := m.o.Meta.View(); ; {
		err := m.checkElection(view, id, unclean)
		if errors.Is(err, backend.ErrElectionNotNeeded) {
			return nil
		}
		if err == nil {
			view, err = m.o.Meta.WaitApplied(ctx, view.Index()+1)
		}
		if err != nil {
			return err
		}
	}
}

// reassignOnStore records the nodes of object partitions, with one command for each topic. The controller then moves the buckets.
func (m *Member) reassignOnStore(ctx context.Context, moves []backend.Reassignment) []error {
	defer m.Propagate(ctx)
	errs := make([]error, len(moves))
	byTopic := map[meta.TopicID][]int{}
	seen := map[backend.PartitionID]bool{}
	for i, move := range moves {
		if seen[move.PartitionID] {
			errs[i] = errNamedTwice
			continue
		}
		seen[move.PartitionID] = true
		byTopic[move.Topic] = append(byTopic[move.Topic], i)
	}
	for id, places := range byTopic {
		err := m.reassignTopic(ctx, id, moves, places, errs)
		for errors.Is(err, meta.ConfigConflict) {
			err = m.reassignTopic(ctx, id, moves, places, errs)
		}
		for _, i := range places {
			if err != nil {
				errs[i] = err
			}
		}
	}
	return errs
}

// reassignTopic executes the moves at the given places, which are of one topic. It sets errs for those that it refuses.
func (m *Member) reassignTopic(ctx context.Context, id meta.TopicID, moves []backend.Reassignment, places []int, errs []error) error {
	view := m.o.Meta.View()
	t, ok := view.TopicByID(id)
	if !ok {
		return backend.ErrUnknownTopicID
	}
	shown := m.o.Catalog.Topic(view, t)
	state := objectstate.Of(t)
	for _, i := range places {
		move := moves[i]
		if errs[i] = checkObjectMove(view, move, state, shown.Partitions[move.Index]); errs[i] == nil {
			state.Assign(move.Index, move.Replicas)
		}
	}
	if len(state.Assigned) == len(shown.Partitions) { // as in Kafka, new partitions get as many replicas as the first has
		state.Replicas = int16(len(state.Assigned[0]))
	}
	save := state.Save(t)
	if maps.Equal(save.Configs, t.Configs()) {
		return nil
	}
	_, err := m.o.Meta.Do(ctx, save)
	return err
}

func checkObjectMove(view *meta.State, move backend.Reassignment, state objectstate.State, now backend.Partition) error {
	switch {
	case move.Replicas == nil && len(now.Removing) == 0 && (!move.Release || state.Assigned[move.Index] == nil):
		return backend.ErrNoReassignment
	case move.Replicas == nil:
		return nil
	}
	return checkTarget(view, move.Replicas)
}
