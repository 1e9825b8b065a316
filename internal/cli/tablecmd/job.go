package tablecmd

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
)

// This file has the subcommands that ingestions, captures and views share.

// jobCall is a method of the client that takes the name of a job, and returns its state.
type jobCall[T any] func(*tableclient.Client, context.Context, string) (*T, error)

// asList makes c print what list returns: as JSON, or as a table with a row for each item.
func asList[T any](server *fclient.Flags, c *cobra.Command, list func(*tableclient.Client, context.Context) ([]T, error),
	header []string, row func(*T) []any,
) *cobra.Command {
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		all, err := list(c.Client, ctx)
		if err != nil {
			return err
		}
		if c.AsJSON {
			return render.WriteJSON(c.OutOrStdout(), all)
		}
		out := render.NewTable(c.OutOrStdout(), header...)
		for i := range all {
			out.Row(row(&all[i])...)
		}
		return out.Flush()
	})
}

// asDescribe makes c print the state of a job, with --wait the one that await returns. A state that comes with an error is printed too.
func asDescribe[T any](server *fclient.Flags, c *cobra.Command, wait *bool, describe jobCall[T],
	await func(context.Context, fclient.Call, string) (*T, error), printText func(fclient.Call, *T) error,
) *cobra.Command {
	return server.Connected(c, func(ctx context.Context, c fclient.Call) (err error) {
		var state *T
		if *wait {
			state, err = await(ctx, c, c.Args[0])
		} else {
			state, err = describe(c.Client, ctx, c.Args[0])
		}
		switch {
		case state == nil:
			return err
		case c.AsJSON:
			return errors.Join(err, render.WriteJSON(c.OutOrStdout(), state))
		}
		return errors.Join(err, printText(c, state))
	})
}

// asChange makes c call change for each name, and report it with the word done.
func asChange[T any](server *fclient.Flags, c *cobra.Command, done string, change jobCall[T]) *cobra.Command {
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		return c.Each(done, func(name string) (bool, error) {
			_, err := change(c.Client, ctx, name)
			return err == nil, err
		})
	})
}

func newPause[T any](server *fclient.Flags, pause jobCall[T], short, example string) *cobra.Command {
	return asChange(server, &cobra.Command{Use: "pause NAME...", Short: short, Args: cli.AtLeastOne("NAME"), Example: example}, "paused", pause)
}

func newDelete(short, example string) (c *cobra.Command, ifExists *bool) {
	c = &cobra.Command{Use: "delete NAME...", Aliases: []string{"drop"}, Short: short, Args: cli.AtLeastOne("NAME"), Example: example}
	return c, c.Flags().Bool("if-exists", false, "succeed if there is nothing to delete")
}

func deleteEach(ctx context.Context, c fclient.Call, ifExists bool, remove func(context.Context, string) error) error {
	return c.Each("deleted", func(name string) (bool, error) {
		err := remove(ctx, name)
		if ifExists && status.Code(err) == codes.NotFound {
			return false, nil
		}
		return err == nil, err
	})
}

// reportCreated reports the outcome of a request to create the job that the first argument names.
func reportCreated(c fclient.Call, err error, ifNotExists bool) error {
	done := "created"
	if ifNotExists && status.Code(err) == codes.AlreadyExists {
		done = "kept"
	} else if err != nil {
		return err
	}
	return cli.ReportActions(c.Command, []cli.Action{fclient.Action(done, c.Args[0])}, c.AsJSON)
}
