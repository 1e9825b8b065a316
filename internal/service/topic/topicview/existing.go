package topicview

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/service/topic/tier"
)

const tieringName = "remote.storage.enable"

// resolveExisting returns the settings of a stored topic, and the names of those that it ignored. The server may have
// restarted with other defaults since they were validated. The topic's own settings come first, then its tiered records,
// then the defaults. What replaces an ignored default is shown as the topic's own, so that the topic can still be altered.
func (c *Catalog) resolveExisting(s *meta.State, t *meta.Topic) (config topicconfig.Config, ignored []string) {
	own := topicconfig.MendStateTopic(t.Name, objectstate.Settings(t))
	_, explicit := own[tieringName]
	_, moved := s.ObjectTopicTable(t.ID)
	tiered := !explicit && !moved && tier.HasCheckpoint(s, t.ID)
	config, err := c.Resolve(t.Name, own)
	if err == nil && (!tiered || config.RemoteStorageEnable || config.RemoteLogDeleteOnDisable) {
		return config, nil
	}
	defaults, _ := c.inherited(c.NodeConfigs(), t.Name, own) // without the patterns that conflict

	config = topicconfig.Default()
	config.RetentionMs, config.RetentionBytes = -1, -1 // an ignored retention must not fall back to a shorter one
	config, ignored = applyValid(config, own)          // another version may have accepted more
	kept := map[string]string{}
	maps.Copy(kept, own)
	for _, name := range ignored {
		delete(kept, name)
	}
	if tiered {
		config, _ = applyValid(config, map[string]string{tieringName: "true"})
	}

	wanted := map[string]string{}
	for _, d := range topicconfig.Changed(config, defaults) {
		if _, set := kept[d.Name]; !set && (d.Name != tieringName || !config.RemoteStorageEnable) {
			wanted[d.Name] = defaults.Value(d.Name)
		}
	}
	if _, set := kept[topicconfig.MinInSyncName]; !set && defaults.ChosenMinInSync() > 0 { // a chosen 1 is not the default
		wanted[topicconfig.MinInSyncName] = defaults.Value(topicconfig.MinInSyncName)
	}
	config, _ = applyValid(config, wanted)
	for _, d := range topicconfig.Changed(config, defaults) {
		if _, set := kept[d.Name]; !set {
			kept[d.Name], ignored = config.Value(d.Name), append(ignored, d.Name)
		}
	}
	config, _ = config.With(kept) // changes no value
	return config, ignored
}

// applyValid applies as many settings as it can, and returns the names of the others. It goes in descending order, which
// puts storage, total retention and tiering before the settings that depend on them.
func applyValid(config topicconfig.Config, settings map[string]string) (_ topicconfig.Config, refused []string) {
	refused = slices.Sorted(maps.Keys(settings))
	slices.Reverse(refused)
	for before := 0; before != len(refused); { // one setting can make another valid
		before = len(refused)
		refused = slices.DeleteFunc(refused, func(name string) bool {
			next, err := config.With(map[string]string{name: settings[name]})
			if err == nil {
				config = next
			}
			return err == nil
		})
	}
	return config, refused
}

func (c *Catalog) warnIgnored(s *meta.State, log *slog.Logger) {
	for t := range s.Topics() {
		config, ignored := c.resolveExisting(s, t)
		for _, name := range ignored {
			log.Warn("ignoring a setting that is unknown, or conflicts with the topic's own settings or tiered records",
				"topic", t.Name, "setting", name, "using", config.Value(name))
		}
	}
}
