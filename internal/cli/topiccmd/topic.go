package topiccmd

import (
	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/engine/logdir"
)

// New returns the command `tidemark topic`.
func New() *cobra.Command {
	c := &cobra.Command{
		Use:   "topic",
		Short: "Create, list, describe, alter and delete topics",
		Example: `  tidemark topic create orders --partitions 12 --config retention.ms=86400000
  tidemark topic list
  tidemark topic describe orders --config
  tidemark topic alter orders --config retention.ms=3600000
  tidemark topic delete-records orders --before -7d
  tidemark topic delete orders`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	client := kclient.AddFlags(c)
	c.AddCommand(newTopicCreate(client), newTopicList(client), newTopicDescribe(client), newTopicAlter(client),
		newTopicMove(client), newTopicDelete(client), newTopicDeleteRecords(client))
	return c
}

// topicID writes a topic's id as Kafka does: base64 for URLs, without padding.
func topicID(id kadm.TopicID) string { return logdir.UUID(id).String() }
