package fclient

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
)

// Call is one run of a subcommand. Its client is closed when the run ends.
type Call struct {
	*cobra.Command
	Client *tableclient.Client
	Args   []string
	AsJSON bool
}

// Connected gives c the --output flag, makes it run do with a client, and returns it.
func (f *Flags) Connected(c *cobra.Command, do func(context.Context, Call) error) *cobra.Command {
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		return f.With(c, func(ctx context.Context, client *tableclient.Client) error {
			return do(ctx, Call{Command: c, Client: client, Args: args, AsJSON: asJSON})
		})
	}
	return c
}

// Each calls do for every argument, reports those for which it did something, and returns all errors.
func (c Call) Each(done string, do func(name string) (didSomething bool, err error)) (failed error) {
	var actions []cli.Action
	for _, name := range c.Args {
		didSomething, err := do(name)
		if didSomething {
			actions = append(actions, Action(done, name))
		}
		failed = errors.Join(failed, err)
	}
	return errors.Join(failed, cli.ReportActions(c.Command, actions, c.AsJSON))
}

// Action returns a report such as "paused orders".
func Action(done, name string) cli.Action {
	return cli.Action{Name: name, Done: done, Text: done + " " + render.Text(name)}
}
