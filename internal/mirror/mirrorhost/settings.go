package mirrorhost

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/topicconfig"
)

// ownSettings begin the names of the settings that are about a cluster's machines and not about the records. They are not copied.
var ownSettings = []string{
	"tidemark.", "remote.", "local.", "flush.", "leader.replication.", "follower.replication.", "preallocate", "file.delete.", "index.",
	"segment.index.", "unclean.", "internal.", "errors.",
}

func followed(name string) bool {
	_, known := topicconfig.Lookup(name)
	return known && !slices.ContainsFunc(ownSettings, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

type resolver interface {
	ResolveConfig(name string, overrides map[string]string) (topicconfig.Config, error)
}

// followSettings returns the overrides that give a topic the values that are in force in the source, also those that the source has
// from its brokers' defaults. Its other overrides stay. skipped describes the values that are not valid here.
func followSettings(r resolver, source kadm.ResourceConfig, current map[string]string) (overrides map[string]string, skipped []string) {
	overrides = map[string]string{}
	maps.Copy(overrides, current)
	wanted := map[string]string{}
	for _, c := range source.Configs {
		if c.Value != nil && followed(c.Key) {
			wanted[c.Key] = *c.Value
			delete(overrides, c.Key)
		}
	}
	defaults, _ := r.ResolveConfig(source.Name, nil)
	if current == nil && defaults.RemoteStorageEnable && strings.Contains(wanted["cleanup.policy"], "compact") {
		overrides["remote.storage.enable"] = "false"
	}
	maps.DeleteFunc(wanted, func(name, value string) bool {
		parsed, err := defaults.With(map[string]string{name: value})
		return err == nil && parsed.Value(name) == defaults.Value(name)
	})
	all := maps.Clone(overrides)
	maps.Copy(all, wanted)
	if config, err := r.ResolveConfig(source.Name, all); err == nil {
		return config.Overrides(), nil
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		overrides[name] = wanted[name]
		if _, err := r.ResolveConfig(source.Name, overrides); err != nil {
			skipped = append(skipped, fmt.Sprintf("topic %q does not get the source's %s: %v", source.Name, name, err))
			delete(overrides, name)
			if value, ok := current[name]; ok {
				overrides[name] = value
			}
		}
	}
	return overrides, skipped
}
