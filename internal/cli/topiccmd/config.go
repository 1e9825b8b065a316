package topiccmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// topicSetting is one setting of a topic as the server reports it.
type topicSetting struct {
	Name   string  `json:"name"`
	Value  *string `json:"value"` // null when it is a secret
	Source string  `json:"source"`
}

// sourceNames are the sources of a setting's value.
var sourceNames = map[kmsg.ConfigSource]string{
	kmsg.ConfigSourceDynamicTopicConfig:         "topic",
	kmsg.ConfigSourceDynamicBrokerConfig:        "server",
	kmsg.ConfigSourceDynamicDefaultBrokerConfig: "server",
	kmsg.ConfigSourceStaticBrokerConfig:         "server",
	kmsg.ConfigSourceDefaultConfig:              "default",
}

// topicSettings asks for the settings of topics: their own, or all. The former include a storage other than the disk.
func topicSettings(ctx context.Context, admin *kadm.Client, names []string, all bool) (map[string][]topicSetting, error) {
	described, err := admin.DescribeTopicConfigs(ctx, names...)
	if err != nil {
		return nil, err
	}
	out := map[string][]topicSetting{}
	for _, d := range described {
		if d.Err != nil {
			if d.ErrMessage != "" {
				return nil, fmt.Errorf("settings of topic %q: %w: %s", d.Name, d.Err, d.ErrMessage)
			}
			return nil, kclient.Explain("topic", d.Name, d.Err)
		}
		settings := []topicSetting{}
		for _, entry := range d.Configs {
			notOnDisk := entry.Key == topicconfig.StorageName && !topicconfig.Storage(entry.MaybeValue()).OnDisk()
			if !all && !notOnDisk && entry.Source != kmsg.ConfigSourceDynamicTopicConfig {
				continue
			}
			settings = append(settings, topicSetting{Name: entry.Key, Value: entry.Value, Source: sourceName(entry.Source)})
		}
		slices.SortFunc(settings, func(a, b topicSetting) int { return strings.Compare(a.Name, b.Name) })
		out[d.Name] = settings
	}
	return out, nil
}

func sourceName(s kmsg.ConfigSource) string {
	if name, ok := sourceNames[s]; ok {
		return name
	}
	return s.String()
}

// value formats the value of a setting.
func (s topicSetting) value() string {
	if s.Value == nil {
		return "hidden"
	}
	return *s.Value
}

func printSettings(c *cobra.Command, settings []topicSetting) error {
	if len(settings) == 0 {
		_, err := fmt.Fprintln(c.OutOrStdout(), "no settings of its own")
		return err
	}
	t := render.NewTable(c.OutOrStdout(), "SETTING", "VALUE", "FROM")
	for _, s := range settings {
		t.Row(s.Name, s.value(), s.Source)
	}
	return t.Flush()
}
