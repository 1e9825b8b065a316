package clustercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

// requestTimeout is longer than the server works on a request.
const requestTimeout = 40 * time.Second

// NewMirror returns the command `tidemark mirror`.
func NewMirror() *cobra.Command {
	c := &cobra.Command{
		Use:   "mirror",
		Short: "Copy topics from a running Kafka cluster, with the same offsets",
		Long: `A mirror copies topics and committed group offsets from any Kafka-compatible cluster. Its topics can be read at once, and
written once they are promoted.`,
		Example: `  tidemark mirror create prod --from kafka1:9092 --topics 'orders.*'
  tidemark mirror describe prod
  tidemark mirror promote prod`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	flags := kclient.AddFlags(c)
	c.AddCommand(newMirrorCreate(flags), newMirrorList(flags), newMirrorDescribe(flags), newMirrorAlter(flags), newMirrorPause(flags), newMirrorResume(flags))
	c.AddCommand(newMirrorVerify(flags), newMirrorPromote(flags), newMirrorDelete(flags))
	return c
}

// call sends one request.
func call(c *cobra.Command, flags *kclient.Flags, req *mirrorapi.Request) (*mirrorapi.Response, error) {
	client, err := flags.Connect(c.Context(), kgo.RequestTimeoutOverhead(requestTimeout))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.Context(), requestTimeout)
	defer cancel()
	return mirrorapi.Call(ctx, client, req)
}

// change sends one request, and prints its warnings and what was done.
func change(c *cobra.Command, flags *kclient.Flags, req *mirrorapi.Request, done string) error {
	resp, err := call(c, flags, req)
	if err != nil {
		return err
	}
	for _, warning := range resp.Warnings {
		cli.Warnf(c, "%s", warning)
	}
	_, err = fmt.Fprintln(c.OutOrStdout(), done, "mirror", render.Text(req.Name))
	return err
}

func newMirrorPause(flags *kclient.Flags) *cobra.Command {
	return &cobra.Command{
		Use:     "pause NAME",
		Short:   "Stop copying; the topics stay read-only",
		Example: "  tidemark mirror pause prod",
		Args:    cli.Exactly("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			return change(c, flags, &mirrorapi.Request{Action: mirrorapi.Pause, Name: args[0]}, "paused")
		},
	}
}

func newMirrorDelete(flags *kclient.Flags) *cobra.Command {
	return &cobra.Command{
		Use:     "delete NAME",
		Short:   "Forget a mirror whose topics were promoted or deleted",
		Long:    "Forget a mirror and its credentials. Topics, offsets, ACLs, users, quotas and schemas stay. To give up a mirror, pause it and delete its topics first.",
		Example: "  tidemark mirror delete prod",
		Args:    cli.Exactly("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			return change(c, flags, &mirrorapi.Request{Action: mirrorapi.Delete, Name: args[0]}, "deleted")
		},
	}
}
