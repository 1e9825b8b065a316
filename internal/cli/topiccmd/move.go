package topiccmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
)

const (
	// moveRequestTimeout is above the server's.
	moveRequestTimeout = 30 * time.Second
	movePollInterval   = 250 * time.Millisecond
	// moveOutage is how long the command waits for a server that restarts.
	moveOutage = 2 * time.Minute
)

func newTopicMove(flags *kclient.Flags) *cobra.Command {
	var to string
	var detach, cancel bool
	c := &cobra.Command{
		Use:   "move TOPIC",
		Short: "Move a disk topic to object storage while it is in use",
		Long: `Copy a topic to the object store at the same offsets, switch to the copy, and remove the topic's files. Producers wait
briefly for the switch, which cannot be undone. The move goes on without this command: run it again to see the progress.`,
		Example:           "  tidemark topic move orders --to object\n  tidemark topic move orders --cancel",
		Args:              cli.Exactly("TOPIC"),
		ValidArgsFunction: flags.CompleteTopics,
	}
	c.Flags().StringVar(&to, "to", "", "the storage to move to")
	cli.NameValue(c.Flags(), "to", "object")
	cli.CompleteWords(c, "to", "object")
	c.Flags().BoolVar(&detach, "detach", false, "do not wait for the move")
	c.Flags().BoolVar(&cancel, "cancel", false, "end an unfinished move and delete its copy")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if err := cli.Exclusive(c, "cancel", "to", "detach"); err != nil {
			return err
		}
		req := moveapi.Request{Action: moveapi.Start, Topic: args[0]}
		if cancel {
			req.Action = moveapi.Cancel
		} else if to != "object" {
			return cli.Usagef(c, "give --to object: topics move only from disk to object storage")
		}
		client, err := flags.Connect(c.Context(), kgo.RequestTimeoutOverhead(moveRequestTimeout))
		if err != nil {
			return err
		}
		defer client.Close()
		status, err := callMove(c.Context(), client, req)
		if err == nil && !cancel && !detach {
			status, err = followMove(c, client, status)
		}
		if err != nil {
			return err
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), status)
		}
		_, err = fmt.Fprintln(c.OutOrStdout(), describeMove(status))
		return err
	}
	return c
}

func callMove(ctx context.Context, client *kgo.Client, req moveapi.Request) (moveapi.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, moveRequestTimeout)
	defer cancel()
	return moveapi.Call(ctx, client, req)
}

// followMove prints the progress on standard error until the topic has moved.
func followMove(c *cobra.Command, client *kgo.Client, status moveapi.Status) (moveapi.Status, error) {
	shown := ""
	answered := time.Now()
	for status.State != moveapi.Moved {
		if status.State == moveapi.OnDisk {
			return status, fmt.Errorf("the move of topic %q was cancelled", status.Topic)
		}
		if line := describeMove(status); line != shown {
			shown = line
			c.PrintErrln(line)
		}
		if err := backoff.Sleep(c.Context(), movePollInterval); err != nil {
			return status, fmt.Errorf("the move goes on in the server: %w", err)
		}
		next, err := callMove(c.Context(), client, moveapi.Request{Action: moveapi.Describe, Topic: status.Topic})
		switch {
		case err == nil:
			status = next
			answered = time.Now()
		case moveapi.IsRefusal(err):
			return status, err
		case time.Since(answered) > moveOutage:
			return status, fmt.Errorf("no server answers; the move goes on when they are back: %w", err)
		}
	}
	return status, nil
}

func describeMove(s moveapi.Status) string {
	var line string
	switch {
	case s.State == moveapi.OnDisk:
		line = s.Topic + " stays on disk"
	case s.State == moveapi.Moved:
		line = s.Topic + " is on object storage"
	case s.State == moveapi.Switching:
		line = "switching " + s.Topic
	case s.Total == 0:
		line = "copying " + s.Topic
	default:
		line = fmt.Sprintf("copying %s: %s of %s offsets (%d%%)", s.Topic, render.Count(s.Copied), render.Count(s.Total),
			int(100*(float64(s.Copied)/float64(s.Total))))
		if s.Unreported > 0 {
			line += ", without " + render.Plural(s.Unreported, "partition") + " not yet reported"
		}
	}
	return render.Text(strings.Join(append([]string{line}, s.Problems...), "; "))
}
