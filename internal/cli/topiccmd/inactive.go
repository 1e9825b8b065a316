package topiccmd

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

// warnInactive prints the topics' own settings that have no effect. It is silent if their settings cannot be read, or are not
// those of this version of Tidemark.
func warnInactive(c *cobra.Command, admin *kadm.Client, names []string) {
	described, _ := admin.DescribeTopicConfigs(c.Context(), names...)
	for _, topic := range described {
		values := map[string]string{}
		for _, s := range topic.Configs {
			values[s.Key] = s.MaybeValue()
		}
		config, err := topicconfig.Parse(values)
		if err != nil || len(values) != len(topicconfig.Definitions()) {
			continue
		}
		for _, s := range topic.Configs {
			if reason := config.Inactive(s.Key); reason != "" && s.Source == kmsg.ConfigSourceDynamicTopicConfig {
				cli.Warnf(c, "topic %s: %s is inactive: %s", topic.Name, s.Key, reason)
			}
		}
	}
}
