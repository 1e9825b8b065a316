package broker

import (
	"context"
	"errors"
	"fmt"
)

// GroupConfigs is the settings of single groups. All methods are safe for concurrent use.
type GroupConfigs interface {
	// Describe returns every setting of a group, whether or not the group exists.
	Describe(group string) ([]GroupConfig, error)

	// Groups returns the groups that have overrides, sorted.
	Groups() []string

	// Alter durably replaces a group's overrides by what change makes of them; change may be called again after a
	// concurrent alteration. Invalid results match [ErrInvalidGroupConfig].
	Alter(ctx context.Context, group string, validateOnly bool, change func(overrides map[string]string) (map[string]string, error)) error
}

// GroupConfig is one setting of a group.
type GroupConfig struct {
	ServerConfig
	Overridden bool
}

// ErrInvalidGroupConfig says that a group cannot have a setting or a value.
var ErrInvalidGroupConfig = errors.New("invalid group setting")

const sourceGroup int8 = 8 // DYNAMIC_GROUP_CONFIG

func (c *call) groupEntries(group string) ([]configEntry, error) {
	configs, err := c.server.options.GroupConfigs.Describe(group)
	entries := make([]configEntry, len(configs))
	for i, s := range configs {
		var synonyms []configSynonym
		if s.Overridden {
			synonyms = append(synonyms, configSynonym{s.Name, s.Value, sourceGroup})
		}
		synonyms = append(synonyms, configSynonym{"group." + s.Name, s.Default, sourceDefault})
		entries[i] = configEntry{name: s.Name, value: &s.Value, source: synonyms[0].source, kind: s.Type, doc: s.Doc, synonyms: synonyms}
	}
	return entries, err
}

func (c *call) alterGroup(ctx context.Context, ch *configChange, validateOnly bool) error {
	return c.server.options.GroupConfigs.Alter(ctx, ch.name, validateOnly, func(overrides map[string]string) (map[string]string, error) {
		return ch.merge(overrides, func(name string, _ int8) (string, error) {
			return "", fmt.Errorf("%w: %s is not a list", ErrInvalidGroupConfig, name)
		})
	})
}
