package topicadmin

import (
	"errors"
	"fmt"
	"maps"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// createPartitions adds partitions to a topic, in the order in which topics are created: every new directory is durable
// before the one entry in the metadata log. A crash in between leaves directories of partitions that do not exist, which
// the next start removes. When it returns nil, the partitions are durable and can be written to.
func (a *Admin) createPartitions(c backend.CreatePartitions) error {
	t, ok := a.meta.View().TopicByID(c.Topic)
	if !ok {
		return backend.ErrUnknownTopicID
	}
	defer a.partitions.Lock(t.Name)()
	t, ok = a.meta.View().TopicByID(c.Topic)
	if !ok {
		return backend.ErrUnknownTopicID
	}
	if t.Partitions() != c.Expected || c.Total <= c.Expected {
		return fmt.Errorf("%w: %s has %d", backend.ErrPartitionsChanged, t.Name, t.Partitions())
	}
	done, err := a.admitPartitions(t.Name, c.Total-c.Expected)
	if err != nil {
		return err
	}
	defer done()
	if first := t.Assignment(0); len(first.Replicas) > 0 {
		var replicas [][]int32
		if c.Assignment != nil {
			replicas = *c.Assignment
		}
		return a.place(meta.PlacePartitions{ID: t.ID, Name: t.Name, Existing: c.Expected}, c.Total-c.Expected, first.Wanted, replicas)
	}
	config := a.catalog.Topic(a.meta.View(), t).Config
	if config.Storage == topicconfig.StorageObject {
		if err := a.assignNew(t, c); err != nil {
			return err
		}
	}
	return a.partitions.Create(t.ID, t.Name, c.Expected, c.Total, config, func() error {
		_, err := a.meta.Do(a.env.Life, meta.CreatePartitions{ID: t.ID, Expected: c.Expected, Total: c.Total})
		return rejected(err)
	})
}

// assignNew stores the nodes of an object topic's new partitions before these exist, so that they are first opened there. It also
// removes what a failed attempt has stored.
func (a *Admin) assignNew(t *meta.Topic, c backend.CreatePartitions) error {
	state := objectstate.Of(t)
	if c.Assignment != nil {
		for i, nodes := range *c.Assignment {
			state.Assign(c.Expected+int32(i), nodes)
		}
	}
	save := state.Save(t)
	if maps.Equal(save.Configs, t.Configs()) {
		return nil
	}
	_, err := a.meta.Do(a.env.Life, save)
	if errors.Is(err, meta.ConfigConflict) {
		return fmt.Errorf("%w: %w", backend.ErrPartitionsChanged, err) // the request is checked and tried again
	}
	return rejected(err)
}
