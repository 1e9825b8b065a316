package clustercmd

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

func newMirrorVerify(flags *kclient.Flags) *cobra.Command {
	return &cobra.Command{
		Use:   "verify NAME [TOPIC...]",
		Short: "Compare this cluster with the source, and change nothing",
		Long: `List what differs in records, topic settings, group offsets, ACLs, users, quotas and schemas, and fail if anything does.
Warn of what the source has and the mirror does not copy. For a promoted topic, list the records that the source has received since.`,
		Example: "  tidemark mirror verify prod",
		Args:    cli.AtLeastOne("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			resp, err := call(c, flags, &mirrorapi.Request{Action: mirrorapi.Verify, Name: args[0], Topics: args[1:]})
			if err != nil {
				return err
			}
			for _, warning := range resp.Warnings {
				cli.Warnf(c, "%s", warning)
			}
			return printDifferences(c.OutOrStdout(), resp.Differences)
		},
	}
}

// printDifferences returns an error if there are any.
func printDifferences(w io.Writer, differences []string) error {
	if len(differences) == 0 {
		_, err := fmt.Fprintln(w, "both sides agree")
		return err
	}
	for _, difference := range differences {
		if _, err := fmt.Fprintln(w, render.Text(difference)); err != nil {
			return err
		}
	}
	return errors.New("the mirror differs from its source")
}
