// Package ingestcmd implements `tidemark ingest`, which has the server copy topics into tables.
package ingestcmd

import (
	"context"
	"errors"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// New returns the command `tidemark ingest`.
func New() *cobra.Command {
	c := &cobra.Command{
		Use:   "ingest",
		Short: "Fill tables from topics, exactly once",
		Long:  "Manage ingestions. The server runs each: it decodes the committed records of a topic and stores them as rows of a table.",
		Example: `  tidemark ingest create orders --topic orders --table shop.orders
  tidemark ingest describe orders`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	server := fclient.AddFlags(c)
	c.AddCommand(newCreate(server), newList(server), newDescribe(server), newPause(server), newResume(server), newAlter(server), newReplay(server),
		newRebuild(server), newDelete(server))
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

// each does something to every named ingestion, and reports those for which there was something to do.
func (c call) each(done string, do func(name string) (didSomething bool, err error)) (failed error) {
	var actions []cli.Action
	for _, name := range c.args {
		didSomething, err := do(name)
		if err == nil && didSomething {
			actions = append(actions, action(done, name))
		}
		failed = errors.Join(failed, err)
	}
	return errors.Join(failed, cli.ReportActions(c.Command, actions, c.asJSON))
}

func action(done, name string) cli.Action {
	return cli.Action{Name: name, Done: done, Text: done + " " + render.Text(name)}
}

func newPause(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{Use: "pause NAME...", Short: "Stop ingestions until they are resumed", Args: cli.AtLeastOne("NAME"), Example: "  tidemark ingest pause orders"}
	return connected(c, server, func(ctx context.Context, c call) error {
		return c.each("paused", func(name string) (bool, error) {
			_, err := c.client.PauseIngestion(ctx, name)
			return true, err
		})
	})
}

func newResume(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "resume NAME...", Short: "Continue ingestions, or start them again at another place", Args: cli.AtLeastOne("NAME"),
		Long: "Continue ingestions where they stopped. With --from they start again, with the topic and the table that now have the names,\n" +
			"and store records again that were stored before.\n\n" + placeHelp,
		Example: "  tidemark ingest resume orders\n  tidemark ingest resume orders --skip\n  tidemark ingest resume orders --from start",
	}
	var body protocol.ResumeIngestion
	c.Flags().BoolVar(&body.Skip, "skip", false, "send the record that has paused the ingestion, or holds it up, to the errors table")
	from := addPlaceFlags(c, "", "start again")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if !from.isGiven(c) {
			return nil
		}
		if body.Skip {
			return cli.Usagef(c, "--skip does not go with --from")
		}
		place, err := from.parse(c)
		body.From = &place
		return err
	}
	return connected(c, server, func(ctx context.Context, c call) error {
		return c.each("resumed", func(name string) (bool, error) {
			body.Name = name
			_, err := c.client.ResumeIngestion(ctx, body)
			return true, err
		})
	})
}

func newDelete(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME...", Aliases: []string{"drop"}, Short: "Remove ingestions and their positions; topics and tables stay", Args: cli.AtLeastOne("NAME"),
		Example: "  tidemark ingest delete orders",
	}
	ifExists := c.Flags().Bool("if-exists", false, "succeed if there is nothing to delete")
	return connected(c, server, func(ctx context.Context, c call) error {
		return c.each("deleted", func(name string) (bool, error) {
			err := c.client.DeleteIngestion(ctx, name)
			if *ifExists && status.Code(err) == codes.NotFound {
				return false, nil
			}
			return true, err
		})
	})
}
