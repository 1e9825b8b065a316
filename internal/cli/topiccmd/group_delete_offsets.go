package topiccmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// forgottenOffset is a row of `group delete-offsets`.
type forgottenOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed int64  `json:"committed"`
}

func newGroupDeleteOffsets(client *kclient.Flags) *cobra.Command {
	var words []string
	var execute bool
	c := &cobra.Command{
		Use:   "delete-offsets GROUP",
		Short: "Delete the committed offsets of a group in some topics",
		Long: `Delete the committed offsets of a group in some topics. There it has no lag any more, and reads as if it were new.
Without --execute nothing changes: the command shows what would be deleted. Deleting cannot be undone.

Topics that live members read are refused; other topics of the same group are not.`,
		Example: `  tidemark group delete-offsets billing --topic orders
  tidemark group delete-offsets billing --topic orders:0,3 --topic returns --execute`,
		Args:              cli.Exactly("GROUP"),
		ValidArgsFunction: kclient.OnlyFirst(client.CompleteGroups),
	}
	addTopicsFlag(c, client, &words)
	c.Flags().BoolVar(&execute, "execute", false, cli.ExecuteHelp)
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		topics, err := parseTopics(c, words)
		if err != nil {
			return err
		}
		if len(topics) == 0 {
			return cli.Usagef(c, "%s needs --topic; 'tidemark group delete' deletes a whole group", c.CommandPath())
		}
		admin, err := client.Admin(c.Context())
		if err != nil {
			return err
		}
		defer admin.Close()
		rows, err := deleteOffsets(c.Context(), admin, args[0], topics, execute)
		if err != nil {
			return err
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), rows)
		}
		t := render.NewTable(c.OutOrStdout(), "TOPIC", "PARTITION", "COMMITTED")
		for _, r := range rows {
			t.Row(r.Topic, r.Partition, r.Committed)
		}
		if err := t.Flush(); err != nil {
			return err
		}
		return cli.DryRunNote(c, execute, "deleted")
	}
	return c
}

// deleteOffsets finds the offsets of a group to delete and, with execute, deletes them.
func deleteOffsets(
	ctx context.Context, admin *kadm.Client, group string, topics map[string][]int32, execute bool,
) ([]forgottenOffset, error) {
	if _, err := describeGroups(ctx, admin, []string{group}); err != nil {
		return nil, err
	}
	committed, err := committedOffsets(ctx, admin, group)
	if err != nil {
		return nil, err
	}
	rows := []forgottenOffset{}
	asked := kadm.TopicsSet{}
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		partitions := topics[topic]
		if partitions == nil {
			partitions = slices.Sorted(maps.Keys(committed[topic]))
		}
		for _, p := range partitions {
			if at, has := committed[topic][p]; has {
				rows = append(rows, forgottenOffset{Topic: topic, Partition: p, Committed: at})
				asked.Add(topic, p)
			}
		}
	}
	if len(rows) == 0 {
		return nil, fmt.Errorf("group %q has committed nothing there; 'tidemark group lag %s' shows what it has", group, cmdline.Quote(group))
	}
	if !execute {
		return rows, nil
	}
	answers, err := admin.DeleteOffsets(ctx, group, asked)
	if err != nil {
		return nil, kclient.Explain("group", group, err)
	}
	return rows, refusedDeletions(group, answers)
}

// refusedDeletions reports which offsets were not deleted, and why.
func refusedDeletions(group string, answers kadm.DeleteOffsetsResponses) error {
	var failures []error
	for _, topic := range slices.Sorted(maps.Keys(answers)) {
		for _, p := range slices.Sorted(maps.Keys(answers[topic])) {
			switch err := answers[topic][p]; {
			case err == nil:
			case errors.Is(err, kerr.GroupSubscribedToTopic):
				failures = append(failures, fmt.Errorf("%s partition %d: live members of group %q read the topic; stop them first", topic, p, group))
			default:
				failures = append(failures, fmt.Errorf("%s partition %d: %w", topic, p, err))
			}
		}
	}
	return errors.Join(failures...)
}
