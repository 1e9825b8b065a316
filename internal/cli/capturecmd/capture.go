// Package capturecmd implements `tidemark capture`, which has the server keep tables equal to those of a PostgreSQL database.
package capturecmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// New returns the command `tidemark capture`.
func New() *cobra.Command {
	c := &cobra.Command{
		Use:   "capture",
		Short: "Keep tables equal to those of a PostgreSQL database",
		Long:  "Manage captures. The server runs each: it copies tables of a PostgreSQL database, and follows their rows and columns.",
		Example: `  tidemark capture create shop --from postgres://reader@db/shop --tables 'public.*' --lake --wait
  tidemark capture verify shop`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	server := fclient.AddFlags(c)
	c.AddCommand(newCreate(server), newList(server), newDescribe(server), newVerify(server), newPause(server), newResume(server), newAlter(server),
		newDelete(server))
	return c
}

// call is one run of a subcommand.
type call struct {
	*cobra.Command
	client *tableclient.Client
	args   []string
	asJSON bool
}

// connected gives c the --output flag and makes it run do with a client.
func connected(c *cobra.Command, server *fclient.Flags, do func(context.Context, call) error) *cobra.Command {
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		return server.With(c, func(ctx context.Context, client *tableclient.Client) error {
			return do(ctx, call{c, client, args, asJSON})
		})
	}
	return c
}

// each does something to every named capture, and reports those for which there was something to do.
func (c call) each(done string, do func(name string) (didSomething bool, err error)) (failed error) {
	var actions []cli.Action
	for _, name := range c.args {
		didSomething, err := do(name)
		if didSomething {
			actions = append(actions, cli.Action{Name: name, Done: done, Text: done + " " + name})
		}
		failed = errors.Join(failed, err)
	}
	return errors.Join(failed, cli.ReportActions(c.Command, actions, c.asJSON))
}

func newPause(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "pause NAME...", Short: "Stop captures until they are resumed; their sources keep WAL meanwhile", Args: cli.AtLeastOne("NAME"),
		Example: "  tidemark capture pause shop",
	}
	return connected(c, server, func(ctx context.Context, c call) error {
		return c.each("paused", func(name string) (bool, error) {
			_, err := c.client.PauseCapture(ctx, name)
			return err == nil, err
		})
	})
}

func newResume(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "resume NAME...", Short: "Continue captures, and try their stopped tables again", Args: cli.AtLeastOne("NAME"),
		Example: "  tidemark capture resume shop",
	}
	var body protocol.ResumeCapture
	c.Flags().BoolVar(&body.AcceptNewSource, "accept-new-source", false, "make the tables equal to the source, although it is another database than they came from")
	return connected(c, server, func(ctx context.Context, c call) error {
		return c.each("resumed", func(name string) (bool, error) {
			body.Name = name
			_, err := c.client.ResumeCapture(ctx, body)
			return err == nil, err
		})
	})
}

func newDelete(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME...", Aliases: []string{"drop"}, Short: "Remove captures and their slots; the tables stay", Args: cli.AtLeastOne("NAME"),
		Long: "Remove captures, their slots, and the publications that they have created. The tables stay. If a source cannot be reached,\n" +
			"the command prints the SQL that drops its slot, and fails.",
		Example: "  tidemark capture delete shop",
	}
	ifExists := c.Flags().Bool("if-exists", false, "succeed if there is nothing to delete")
	return connected(c, server, func(ctx context.Context, c call) error {
		return c.each("deleted", func(name string) (bool, error) {
			deleted, err := c.client.DeleteCapture(ctx, name)
			switch {
			case *ifExists && status.Code(err) == codes.NotFound:
				return false, nil
			case err != nil:
				return false, err
			case len(deleted.Left) > 0:
				printProblems(c.ErrOrStderr(), deleted.Left)
				return true, errors.New("the slot of capture " + name + " was not dropped")
			}
			return true, nil
		})
	})
}
