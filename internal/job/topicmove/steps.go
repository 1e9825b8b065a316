package topicmove

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// stepInterval is how often a move is looked at while the metadata does not change.
const stepInterval = time.Second

// keepStepping fences and switches the topic while this node is the manager.
func (w *worker) keepStepping(ctx context.Context) error {
	var version uint64
	var since time.Time
	for ctx.Err() == nil {
		changed := w.options.Meta.Changes()
		view := w.options.Meta.View()
		move, moving := movestate.Get(view, w.id)
		if move.Version != version {
			version = move.Version
			since = w.job.Now()
		}
		if topic, exists := view.TopicByID(w.id); exists && moving && w.options.manages(view) {
			_ = w.job.Try(ctx, "switching", func(ctx context.Context) error { // Try reports it
				return w.step(ctx, view, topic, move, w.job.Now().Sub(since))
			})
		}
		w.job.Wait(ctx, stepInterval, changed)
	}
	return nil
}

// step proposes what the move needs next. A command that is rejected was stale, and the next state is looked at anyway.
func (w *worker) step(ctx context.Context, view *meta.State, topic *meta.Topic, move movestate.Move, age time.Duration) error {
	progress := movestate.ProgressOf(view, topic, move)
	overrides, invalid := w.options.Catalog.MovedOverrides(w.options.Catalog.Topic(view, topic))
	switch move.Next(invalid == nil && progress.Ready == topic.Partitions(), age) {
	case movestate.Fence:
		move.Fenced = true
	case movestate.Lift:
		w.log.Warn("not every partition was copied in time; producers go on, and the switch is tried again later",
			"copied", progress.Ready, "partitions", topic.Partitions())
		move.Fenced = false
		move.Lifted++
	case movestate.Switch:
		return w.switchStorage(topic, move, progress.Table, overrides)
	default:
		return invalid
	}
	_, err := w.options.propose(ctx, move.Save())
	return err
}

func (w *worker) switchStorage(topic *meta.Topic, move movestate.Move, table *meta.Table, overrides map[string]string) error {
	command := meta.MoveTopic{
		ID: topic.ID, Table: table.ID, Key: movestate.Key(topic.ID), KeyVersion: move.Version,
		ConfigVersion: topic.ConfigVersion, Configs: topicview.StoredAfterMove(topic, overrides),
	}
	for i := range topic.Partitions() {
		command.LeaderEpochs = append(command.LeaderEpochs, topic.LeaderEpoch(i))
	}
	// The switch ends this worker, but the command must still be saved in the object store's catalog.
	results, err := w.options.propose(w.options.Env.Life, command)
	if err != nil {
		return err
	}
	if results[0].Code == meta.OK {
		w.log.Info("the topic is on object storage now")
	}
	return results[0].Err()
}
