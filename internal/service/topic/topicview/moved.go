package topicview

import (
	"maps"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/objectstate"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// MovedOverrides returns the settings that a disk topic has after its move to object storage. Tiering ends. Every other value
// stays in force, also where it came from a default that object topics do not inherit.
func (c *Catalog) MovedOverrides(t *backend.Topic) (map[string]string, error) {
	overrides := map[string]string{}
	maps.Copy(overrides, t.Config.Overrides())
	maps.DeleteFunc(overrides, func(name, _ string) bool { return isTierSetting(name) })
	overrides[topicconfig.StorageName] = string(topicconfig.StorageObject)
	inherited, err := c.inherited(c.NodeConfigs(), t.Name, overrides)
	if err != nil {
		return nil, err
	}
	for _, d := range topicconfig.Changed(t.Config, inherited) {
		if d.Name != topicconfig.StorageName && d.Name != topicconfig.MinInSyncName && !isTierSetting(d.Name) {
			overrides[d.Name] = t.Config.Value(d.Name)
		}
	}
	_, err = c.Resolve(t.Name, overrides)
	return overrides, err
}

// StoredAfterMove returns what the metadata stores for a topic that moves with these [Catalog.MovedOverrides]. The topic keeps its
// replication factor, and the settings that the move adds are not described as its own.
func StoredAfterMove(t *meta.Topic, overrides map[string]string) map[string]string {
	state := objectstate.State{Replicas: t.Assignment(0).Wanted}
	for name, value := range overrides {
		if own, set := t.Config(name); !set || own != value {
			state.Inherited = append(state.Inherited, name)
		}
	}
	return state.Join(overrides)
}

func isTierSetting(name string) bool {
	return strings.HasPrefix(name, "remote.") || strings.HasPrefix(name, "local.retention.")
}
