package tablecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// NewView returns the command `tidemark view`.
func NewView() *cobra.Command {
	c := &cobra.Command{
		Use:   "view",
		Short: "Keep tables equal to the results of queries",
		Long:  "Manage views. A view is a table that the server keeps equal to the result of a query over other tables.",
		Example: `  tidemark view create shop.sales "select city, sum(total) as total from shop.orders group by city" --wait
  tidemark get shop.sales Bergen`,
		Args: cli.NoArguments,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	server := fclient.AddFlags(c)
	pause := newPause(server, (*tableclient.Client).PauseView, "Stop the rounds of views until they are resumed", "  tidemark view pause shop.sales")
	c.AddCommand(newViewCreate(server), newViewList(server), newViewDescribe(server), newViewVerify(server), pause,
		newViewResume(server), newViewAlter(server), newViewRebuild(server), newViewDelete(server))
	return c
}

// viewFlags are the settings that create and alter share.
type viewFlags struct {
	primaryKey []string
	buckets    int32
	interval   time.Duration
	keeps      bool
}

func addViewFlags(c *cobra.Command) *viewFlags {
	f := &viewFlags{}
	c.Flags().StringSliceVar(&f.primaryKey, "primary-key", nil, "columns that tell the rows apart; by default the groups, or the source's key")
	cli.NameValue(c.Flags(), "primary-key", "COLUMN,...")
	c.Flags().Int32Var(&f.buckets, "buckets", 0, "number of buckets of the view's table")
	cli.DurationVar(c.Flags(), &f.interval, "interval", 0, "least time from one round to the next; 500ms for a new view")
	c.Flags().BoolVar(&f.keeps, "keep-expired", false, "keep rows and totals when the source log loses old rows; =false removes that")
	return f
}

// keepExpired is nil unless the flag is given.
func (f *viewFlags) keepExpired(c fclient.Call) *bool {
	if !c.Flags().Changed("keep-expired") {
		return nil
	}
	return &f.keeps
}

func (f *viewFlags) check(c fclient.Call) error {
	if c.Flags().Changed("interval") && f.interval < time.Millisecond {
		return cli.Usagef(c.Command, "--interval is at least 1ms")
	}
	if c.Flags().Changed("buckets") && f.buckets < 1 {
		return cli.Usagef(c.Command, "--buckets is at least 1")
	}
	return nil
}

func addViewWaitFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("wait", false, "wait until the view has everything written so far; fail if it is paused or stopped before that")
}

func newViewCreate(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "create NAME QUERY", Short: "Create a view, and print its plan", Args: cli.Exactly("NAME", "QUERY"),
		Example: `  tidemark view create shop.sales "select city, count(*) as n from shop.orders group by city" --wait`,
	}
	f := addViewFlags(c)
	lake := c.Flags().Bool("lake", false, "keep the view as an Iceberg table too")
	dryRun := c.Flags().Bool("dry-run", false, "print the plan, change nothing")
	wait := addViewWaitFlag(c)
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		if err := errors.Join(f.check(c), cli.Exclusive(c.Command, "dry-run", "wait")); err != nil {
			return err
		}
		create := c.Client.CreateView
		if *dryRun {
			create = c.Client.CheckView
		}
		v, err := create(ctx, protocol.ViewSpec{
			Name: c.Args[0], Query: c.Args[1], PrimaryKey: f.primaryKey, Buckets: f.buckets, Lake: *lake, IntervalMs: f.interval.Milliseconds(),
			KeepExpired: f.keepExpired(c),
		})
		if err != nil {
			return err
		}
		return reportViewPlan(ctx, c, v, "created", *dryRun, *wait)
	})
}

func newViewAlter(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "alter NAME [QUERY]", Short: "Change a view's query, key or options",
		Long: "Change a view. Unless only the interval changes, the new view is built beside the old one, and then takes its name.",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) < 2 {
				return cli.Exactly("NAME")(c, args)
			}
			return cli.Exactly("NAME", "QUERY")(c, args)
		},
		Example: `  tidemark view alter shop.sales "select city, sum(total) as total from shop.orders group by city" --wait
  tidemark view alter shop.sales --interval 1m`,
	}
	f := addViewFlags(c)
	return withViewAlteration(server, c, func(c fclient.Call, body *protocol.AlterView) error {
		if len(c.Args) > 1 {
			body.Query = c.Args[1]
		}
		if c.Flags().Changed("primary-key") {
			body.PrimaryKey = append([]string{}, f.primaryKey...)
		}
		body.Buckets = f.buckets
		body.KeepExpired = f.keepExpired(c)
		body.IntervalMs = f.interval.Milliseconds()
		return f.check(c)
	})
}

func newViewRebuild(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "rebuild NAME", Short: "Plan a view again, and rebuild it from what its sources have now", Args: cli.Exactly("NAME"),
		Example: "  tidemark view rebuild shop.sales --wait",
	}
	return withViewAlteration(server, c, func(_ fclient.Call, body *protocol.AlterView) error {
		body.Rebuild = true
		return nil
	})
}

// withViewAlteration makes c send the alteration that fill completes.
func withViewAlteration(server *fclient.Flags, c *cobra.Command, fill func(fclient.Call, *protocol.AlterView) error) *cobra.Command {
	var body protocol.AlterView
	c.Flags().BoolVar(&body.AllowLoss, "allow-loss", false, "go on although the view has rows, or totals of rows, that its source no longer has, or would lose --keep-expired")
	c.Flags().BoolVar(&body.DryRun, "dry-run", false, "print the plan, change nothing")
	wait := addViewWaitFlag(c)
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		body.Name = c.Args[0]
		if err := errors.Join(fill(c, &body), cli.Exclusive(c.Command, "dry-run", "wait")); err != nil {
			return err
		}
		v, err := c.Client.AlterView(ctx, body)
		if err != nil {
			return err
		}
		done := "altered"
		if v.Next != nil && !*wait {
			done = "began to rebuild"
		}
		return reportViewPlan(ctx, c, v, done, body.DryRun, *wait)
	})
}

func newViewResume(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "resume NAME...", Short: "Continue paused views, and try stopped ones again", Args: cli.AtLeastOne("NAME"),
		Example: "  tidemark view resume shop.sales",
	}
	var body protocol.ResumeView
	c.Flags().BoolVar(&body.SkipLost, "skip-lost", false, "go on without the rows that expired before the view could read them")
	return asChange(server, c, "resumed", func(client *tableclient.Client, ctx context.Context, name string) (*protocol.View, error) {
		body.Name = name
		return client.ResumeView(ctx, body)
	})
}

func newViewDelete(server *fclient.Flags) *cobra.Command {
	c, ifExists := newDelete("Delete views with their rows", "  tidemark view delete shop.sales")
	confirmation := cli.AddConfirmation(c)
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		confirmed, err := confirmation.Ask(c.Command, c.AsJSON, func() ([]cli.Action, error) { return previewDrops(ctx, c, nil, *ifExists) })
		if !confirmed {
			return err
		}
		return deleteEach(ctx, c, *ifExists, c.Client.DeleteView)
	})
}

func newViewVerify(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "verify NAME", Short: "Compare every row of a view with its query", Args: cli.Exactly("NAME"),
		Long: `Run a view's whole query on its sources as they were at its last round, and compare the result with the view at that time.
Writes and rounds go on meanwhile, but retention may wait. The command shows the first rows that differ, and then exits with 1. It also exits with 1
if the view is paused or stopped, and lacks changes of its sources.`,
		Example: "  tidemark view verify shop.sales",
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		name := c.Args[0]
		v, err := c.Client.VerifyView(ctx, name)
		if err != nil {
			return err
		}
		lines := v.Examples
		switch {
		case v.Missing+v.Extra == 0 && v.Outdated != "":
			err = fmt.Errorf("%s is out of date: %s. Its rows were right at its last round", name, v.Outdated)
		case v.Missing+v.Extra == 0:
			lines = []string{fmt.Sprintf("%s equals its query: %s", name, render.Plural(v.Rows, "row"))}
		case v.Unchecked != "":
			err = fmt.Errorf("%s cannot be checked: %s", name, v.Unchecked)
		default:
			err = fmt.Errorf("%s differs from its query, with %s missing and %d extra; repair it with: tidemark view rebuild %[1]s",
				name, render.Plural(v.Missing, "row"), v.Extra)
		}
		if c.AsJSON {
			return errors.Join(err, render.WriteJSON(c.OutOrStdout(), v))
		}
		for _, line := range lines {
			_, _ = fmt.Fprintln(c.OutOrStdout(), render.Text(line))
		}
		return err
	})
}
