package topicadmin

import (
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/topic/topicview"
)

// createTopic creates a topic. Its order makes sure that a crash at any moment leaves the whole topic or none of it:
// first every directory, durable and with the topic's id in it, then the one entry in the metadata log. When it returns
// nil, the topic is durable and its partitions can be written to.
func (a *Admin) createTopic(t backend.CreateTopic) error {
	defer a.partitions.Lock(t.Name)()
	if err := creatable(a.meta.View(), t.Name); err != nil {
		return err
	}
	config, err := a.catalog.Resolve(t.Name, t.Overrides)
	if err != nil {
		return err
	}
	if config.Storage.OnDisk() {
		if err := a.partitions.CheckName(t.Name); err != nil {
			return fmt.Errorf("%w: %w", backend.ErrTopicCollides, err)
		}
	}
	if !topicview.InternalTopic(t.Name) { // whose settings are the server's
		a.warnInactive(t.Name, config)
	}
	if config.Storage.OnDisk() && !config.Overridden(topicconfig.StorageName) && !a.catalog.NodeConfigs().InForce.Storage.OnDisk() {
		a.env.Log.Warn("a topic is created on disk although the default is object storage; if nodes have no durable disks, set diskless",
			"topic", t.Name)
	}
	done, err := a.admitPartitions(t.Name, t.Partitions)
	if err != nil {
		return err
	}
	defer done()
	if a.meta.View().Clustered() && config.Storage.OnDisk() {
		return a.place(meta.PlacePartitions{ID: t.ID, Name: t.Name, Configs: t.Overrides}, t.Partitions, t.Replicas, t.Assignment)
	}
	stored := t.Overrides
	if !config.Storage.OnDisk() {
		state := objectstate.State{Replicas: t.Replicas, Inherited: t.Inherited}
		for i, nodes := range t.Assignment {
			state.Assign(int32(i), nodes)
		}
		stored = state.Join(t.Overrides)
	}
	return a.partitions.Create(t.ID, t.Name, 0, t.Partitions, config, func() error {
		_, err := a.meta.Do(a.env.Life, meta.CreateTopic{ID: t.ID, Name: t.Name, Partitions: t.Partitions, Configs: stored})
		if errors.Is(err, meta.Redundant) {
			return nil
		}
		return rejected(err)
	})
}

// creatable returns why no topic of this name can be created now, or nil.
func creatable(s *meta.State, name string) error {
	if _, ok := s.Topic(name); ok {
		return fmt.Errorf("%w: %s", backend.ErrTopicExists, name)
	}
	if other, ok := s.CollidingTopic(name); ok {
		return fmt.Errorf("%w: %s differs from %s only in '.' and '_'", backend.ErrTopicCollides, name, other)
	}
	return nil
}

// rejected translates a refusal of the metadata log into the broker's error.
func rejected(err error) error {
	switch {
	case errors.Is(err, meta.TopicExists):
		return fmt.Errorf("%w: %w", backend.ErrTopicExists, err)
	case errors.Is(err, meta.TopicNameCollides):
		return fmt.Errorf("%w: %w", backend.ErrTopicCollides, err)
	case errors.Is(err, meta.ConfigConflict):
		return fmt.Errorf("%w: %w", backend.ErrConfigChanged, err)
	case errors.Is(err, meta.PartitionCountConflict):
		return fmt.Errorf("%w: %w", backend.ErrPartitionsChanged, err)
	case errors.Is(err, meta.TopicNotExist):
		return fmt.Errorf("%w: %w", backend.ErrUnknownTopicID, err)
	}
	return err
}
