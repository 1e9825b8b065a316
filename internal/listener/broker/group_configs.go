package broker

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/service/backend"
)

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
			return "", fmt.Errorf("%w: %s is not a list", backend.ErrInvalidGroupConfig, name)
		})
	})
}
