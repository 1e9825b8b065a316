package topicmove

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
)

// Handle executes a request that was authorised. It is a broker.MoveHandler.
func (h *Host) Handle(ctx context.Context, req moveapi.Request) (moveapi.Status, error) {
	topic, exists := h.options.Meta.View().Topic(req.Topic)
	if !exists {
		return moveapi.Status{}, fmt.Errorf("topic %q does not exist", req.Topic)
	}
	var err error
	switch req.Action {
	case moveapi.Start:
		err = h.start(ctx, topic.ID)
	case moveapi.Cancel:
		err = h.cancel(ctx, topic.ID)
	case moveapi.Describe:
	default:
		err = fmt.Errorf("unknown action %q", req.Action)
	}
	if err != nil {
		return moveapi.Status{}, fmt.Errorf("topic %q: %w", req.Topic, err)
	}
	if req.Action != moveapi.Describe {
		h.options.Propagate(ctx)
	}
	return h.status(h.options.Meta.View(), req.Topic)
}

var errDeleted = errors.New("it was deleted")

func (h *Host) start(ctx context.Context, id meta.TopicID) error {
	view := h.options.Meta.View()
	topic, exists := h.options.Catalog.View(view).ByID(id)
	_, moving := movestate.Get(view, id)
	switch {
	case !exists:
		return errDeleted
	case moving || topic.Config.Storage == topicconfig.StorageObject:
		return nil
	case !topic.Config.Storage.OnDisk():
		return errors.New("it is the changelog of a table, which is in the object store already")
	case len(topic.Partitions) > meta.MaxBuckets:
		return fmt.Errorf("a topic on object storage has at most %d partitions", meta.MaxBuckets)
	}
	if err := h.options.Writable(view, id); err != nil {
		return err
	}
	if _, err := h.options.Catalog.MovedOverrides(topic); err != nil {
		return err
	}
	if err := h.options.Prepare(ctx); err != nil {
		return err
	}
	_, err := h.options.propose(ctx, movestate.Move{Topic: id}.Save()) // it is not stored if another request was first
	return err
}

// cancel removes the record, without which no switch succeeds. The copy is dropped like any table that has no topic.
func (h *Host) cancel(ctx context.Context, id meta.TopicID) error {
	if _, err := h.options.propose(ctx, meta.DeleteKv{Key: movestate.Key(id)}); err != nil {
		return err
	}
	if _, moved := h.options.Meta.View().ObjectTopicTable(id); moved {
		return errors.New("it is on object storage, and cannot go back to disk")
	}
	return nil
}

func (h *Host) status(view *meta.State, name string) (moveapi.Status, error) {
	topic, exists := view.Topic(name)
	if !exists {
		return moveapi.Status{}, fmt.Errorf("topic %q: %w", name, errDeleted)
	}
	status := moveapi.Status{Topic: name, State: moveapi.OnDisk}
	shown := h.options.Catalog.Topic(view, topic)
	if !shown.Config.Storage.OnDisk() {
		status.State = moveapi.Moved
		if table, exists := view.ObjectTopicTable(topic.ID); exists && !isOpen(view, table) {
			status.State = moveapi.Switching
		}
		return status, nil
	}
	move, moving := movestate.Get(view, topic.ID)
	if !moving {
		return status, nil
	}
	status.State = moveapi.Copying
	if move.Fenced {
		status.State = moveapi.Switching
	}
	progress := movestate.ProgressOf(view, topic, move)
	status.Copied = progress.Copied
	status.Total = progress.Total
	status.Unreported = progress.Unreported
	status.Problems = progress.Problems
	if _, err := h.options.Catalog.MovedOverrides(shown); err != nil {
		status.Problems = append(status.Problems, err.Error())
	}
	for i, p := range shown.Partitions {
		if p.Leader < 0 {
			status.Problems = append(status.Problems, fmt.Sprintf("partition %d has no leader", i))
			break
		}
	}
	return status, nil
}

// isOpen reports whether every bucket is open in its current leader epoch.
func isOpen(view *meta.State, table *meta.Table) bool {
	for p := range table.Partitions() {
		for _, b := range p.Buckets() {
			if s, _ := view.Stream(b.Stream); !s.Opened || s.Epoch != b.LeaderEpoch {
				return false
			}
		}
	}
	return true
}
