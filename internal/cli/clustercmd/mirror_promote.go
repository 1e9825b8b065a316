package clustercmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

const attemptInterval = 500 * time.Millisecond

func newMirrorPromote(flags *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "promote NAME [TOPIC...]",
		Short: "End the copying and make the topics writable",
		Long: `Stop the producers and then the consumers in the source first. This waits until everything is copied and the source stands
still, compares both sides as verify does, and makes the topics writable. Read its warnings: they are what still differs. It
cannot be undone. If it is interrupted, run it again.`,
		Example: "  tidemark mirror promote prod orders\n  tidemark mirror promote prod\n  tidemark mirror promote prod --force",
		Args:    cli.AtLeastOne("NAME"),
	}
	req := &mirrorapi.Request{Action: mirrorapi.Promote}
	var timeout time.Duration
	c.Flags().BoolVar(&req.Force, "force", false, "for a source that is gone: abort open transactions and give up what was not copied")
	cli.DurationVar(c.Flags(), &timeout, "timeout", 5*time.Minute, "how long to wait for the source")
	c.RunE = func(c *cobra.Command, args []string) error {
		req.Name = args[0]
		req.Topics = args[1:]
		return promote(c, flags, req, time.Now().Add(timeout))
	}
	return c
}

func promote(c *cobra.Command, flags *kclient.Flags, req *mirrorapi.Request, deadline time.Time) error {
	promoted := 0
	waiting := ""
	for {
		resp, err := call(c, flags, req)
		if err != nil {
			return err
		}
		for _, warning := range resp.Warnings {
			cli.Warnf(c, "%s", warning)
		}
		for _, topic := range resp.Promoted {
			fmt.Fprintln(c.OutOrStdout(), "promoted", render.Text(topic))
			promoted++
		}
		switch {
		case resp.Waiting == "" && promoted == 0:
			_, err := fmt.Fprintln(c.OutOrStdout(), "no topic was left to promote")
			return err
		case resp.Waiting == "":
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("the promotion has not finished: %s", resp.Waiting)
		case resp.Waiting != waiting:
			waiting = resp.Waiting
			c.PrintErrln("waiting:", render.Text(waiting))
		}
		if err := backoff.Sleep(c.Context(), attemptInterval); err != nil {
			return err
		}
	}
}
