package topiccmd

import (
	"errors"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
)

func newTopicDelete(client *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:     "delete TOPIC...",
		Short:   "Delete topics and all their records",
		Long:    "Delete topics and all their records, at once. Deleting cannot be undone, so on a terminal the command asks first.",
		Example: "  tidemark topic delete orders",
		Args:    cli.AtLeastOne("TOPIC"),

		ValidArgsFunction: client.CompleteTopics,
	}
	output := cli.AddOutputFlag(c)
	confirmation := cli.AddConfirmation(c)
	c.RunE = client.Administers(output, func(c *cobra.Command, admin *kadm.Client, names []string, asJSON bool) error {
		confirmed, err := confirmation.Ask(c, asJSON, func() ([]cli.Action, error) { return previewDeletions(c, client, names) })
		if !confirmed {
			return err
		}
		deleted, err := admin.DeleteTopics(c.Context(), names...)
		if err != nil {
			return err
		}
		var failures []error
		var actions []cli.Action
		for _, name := range slices.Sorted(maps.Keys(deleted)) { // the library sorts by the id, which is random
			t := deleted[name]
			if t.Err != nil {
				failures = append(failures, kclient.ExplainWith("topic", t.Topic, t.Err, t.ErrMessage))
				continue
			}
			actions = append(actions, cli.Deletion(t.Topic))
		}
		return errors.Join(append(failures, cli.ReportActions(c, actions, asJSON))...)
	})
	return c
}
