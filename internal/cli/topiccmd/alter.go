package topiccmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
)

func newTopicAlter(client *kclient.Flags) *cobra.Command {
	var set, unset []string
	var partitions int
	var dryRun bool
	c := &cobra.Command{
		Use:   "alter TOPIC...",
		Short: "Change the settings of topics, or give them more partitions",
		Long: `Change the settings of topics, or give them more partitions. Other settings stay as they are, and changes take effect
without a restart. A topic cannot lose partitions, and after it gains some, keys map to other partitions than before.`,
		Example: `  tidemark topic alter orders --config retention.ms=3600000
  tidemark topic alter orders --unset retention.ms
  tidemark topic alter orders --partitions 24 --dry-run`,
		Args:              cli.AtLeastOne("TOPIC"),
		ValidArgsFunction: client.CompleteTopics,
	}
	kclient.AddChangeFlags(c, &set, &unset)
	c.Flags().IntVarP(&partitions, "partitions", "p", 0, "how many partitions the topic is to have")
	cli.NameValue(c.Flags(), "partitions", "N")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check everything, change nothing")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, names []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		changes, err := kclient.SettingChanges(c, set, unset)
		if err != nil {
			return err
		}
		if len(changes) == 0 && partitions == 0 {
			return cli.Usagef(c, "nothing to change: give --config, --unset or --partitions")
		}
		admin, err := client.Admin(c.Context())
		if err != nil {
			return err
		}
		defer admin.Close()
		a := kclient.Alteration{Admin: admin, DryRun: dryRun}
		failures := a.Settings(c.Context(), changes, names)
		if partitions > 0 {
			failures = append(failures, a.Partitions(c.Context(), partitions, names)...)
		}
		if len(a.Done) > 0 && !dryRun {
			warnInactive(c, admin, names)
		}
		return errors.Join(append(failures, cli.ReportActions(c, a.Done, asJSON))...)
	}
	return c
}
