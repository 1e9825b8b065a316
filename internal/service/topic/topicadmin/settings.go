package topicadmin

import (
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// setTopicConfigs replaces a topic's own settings. When it returns nil, the settings are durable and every open log of
// the topic has them. After a crash in between, the logs are opened with what the metadata log says.
func (a *Admin) setTopicConfigs(c backend.SetTopicConfigs) error {
	t, ok := a.meta.View().TopicByID(c.Topic)
	if !ok {
		return backend.ErrUnknownTopicID
	}
	if err := a.awaitUntiered(t, c.Overrides); err != nil {
		return err
	}
	defer a.partitions.Lock(t.Name)()
	config, err := a.catalog.Resolve(t.Name, c.Overrides)
	if err != nil {
		return err
	}
	a.warnInactive(t.Name, config)
	stored := c.Overrides
	if config.Storage == topicconfig.StorageObject {
		state := objectstate.Of(t)
		state.Inherited = c.Inherited
		stored = state.Join(c.Overrides)
	}
	return a.partitions.Reconfigure(t, config, func() error {
		_, err := a.meta.Do(a.env.Life, meta.SetTopicConfigs{ID: c.Topic, ExpectedVersion: c.Version, Configs: stored})
		return rejected(err)
	})
}

func (a *Admin) warnInactive(topic string, config topicconfig.Config) {
	for _, warning := range config.Warnings() {
		a.env.Log.Warn("a topic setting has no effect", "topic", topic, "reason", warning)
	}
}

// setNodeConfigs replaces the settings of this node, or those of all. When it returns nil, the settings are durable and
// every open log has them. After a crash in between, the logs are opened with what the metadata log says.
func (a *Admin) setNodeConfigs(c backend.SetNodeConfigs) (err error) {
	defer a.partitions.LockAll()()
	next, store, err := a.catalog.PlanNodeConfigs(a.meta.View(), c)
	if err != nil || c.ValidateOnly {
		return err
	}
	return a.partitions.ReconfigureAll(next, func() error {
		stored, err := a.meta.Do(a.env.Life, store)
		if err != nil {
			return err
		}
		if !stored.Swapped {
			return backend.ErrConfigChanged
		}
		a.env.Log.Info("settings were changed while the server runs", "key", store.Key, "settings", c.Settings)
		return nil
	})
}
