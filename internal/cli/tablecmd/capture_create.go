package tablecmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newCaptureCreate(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Start to copy and follow tables of a PostgreSQL database",
		Long: `Copy the matching tables, and then follow their changes. The command first checks the source's settings, the user's rights and
the tables' keys. If something is missing, it changes nothing and prints the SQL that an administrator must run. A table
without a usable key is skipped, unless --tables names it without *.

` + patternHelp,
		Example: `  tidemark capture create shop --from postgres://reader@db/shop --tables 'public.*' --lake --wait
  tidemark capture create crm --from postgres://reader@db/crm --source-password-file password.txt --source-ca ca.pem \
    --tables 'sales.*' --exclude 'sales.*.email' --dry-run`,
		Args: cli.Exactly("NAME"),
	}
	s := addCaptureSettings(c)
	f := c.Flags()
	f.StringVar(&s.body.Database, "database", "", "create the tables in this `DATABASE` (default NAME)")
	f.StringVar(&s.body.Publication, "publication", "", "use this existing `PUBLICATION`, and never change it (default tidemark_NAME, created if needed)")
	f.BoolVar(&s.body.Lake, "lake", false, "keep each table as an Iceberg table too")
	f.Int32Var(&s.body.Buckets, "buckets", 0, "give each table `N` buckets (default 1)")
	f.BoolVar(&s.body.SoftDeletes, "soft-deletes", false, "keep deleted rows, with the time in the column _deleted_at")
	f.BoolVar(&s.body.UseExisting, "use-existing", false, "take over tables that exist, and make them equal to the source")
	dryRun := f.Bool("dry-run", false, "only check, and print the tables and the SQL")
	wait := addCaptureWaitFlag(c)
	ifNotExists := f.Bool("if-not-exists", false, "succeed if a capture has the name")
	c.PreRunE = func(c *cobra.Command, args []string) error {
		s.body.Name = args[0]
		switch {
		case s.body.From == "":
			return cli.Usagef(c, "name the source with --from postgres://USER@HOST/DATABASE")
		case len(s.body.Tables) == 0:
			return cli.Usagef(c, "name the tables with --tables, such as 'public.*'")
		case *dryRun && *wait:
			return cli.Usagef(c, "--wait does not go with --dry-run")
		}
		return s.readFiles(c)
	}
	return server.Connected(c, func(ctx context.Context, c fclient.Call) error {
		err := create(ctx, c, s.body, *dryRun)
		if *dryRun && err == nil {
			return nil
		}
		if err := reportCreated(c, err, *ifNotExists); err != nil || !*wait {
			return err
		}
		_, err = awaitCapture(ctx, c, s.body.Name)
		return err
	})
}

func create(ctx context.Context, c fclient.Call, body protocol.CreateCapture, dryRun bool) error {
	plan, err := c.Client.CheckCapture(ctx, body)
	if err != nil {
		return err
	}
	for _, warning := range plan.Warnings {
		cli.Warnf(c.Command, "%s", warning)
	}
	if dryRun {
		if err := printPlan(c, plan); err != nil {
			return err
		}
	}
	if len(plan.Problems) > 0 {
		printProblems(c.ErrOrStderr(), plan.Problems)
	}
	if len(plan.SkippedSQL) > 0 { // last, since it may add to a publication that the problems' SQL creates
		printSQL(c.ErrOrStderr(), "For the skipped tables, their owner can run this, also later:", plan.SkippedSQL)
	}
	if len(plan.Problems) > 0 {
		return fmt.Errorf("nothing was changed, because of %s", render.Plural(len(plan.Problems), "problem"))
	}
	if dryRun {
		return nil
	}
	for _, t := range plan.Tables {
		if len(t.LeftOut) > 0 {
			c.PrintErrln(render.Text(fmt.Sprintf("%s: left out, as excluded, withheld or generated: %s", t.Source, strings.Join(t.LeftOut, ", "))))
		}
	}
	_, err = c.Client.CreateCapture(ctx, body)
	return err
}

func printPlan(c fclient.Call, plan *protocol.CapturePlan) error {
	if c.AsJSON {
		return render.WriteJSON(c.OutOrStdout(), plan)
	}
	out := render.NewTable(c.OutOrStdout(), "SOURCE", "TABLE", "ESTIMATED ROWS", "LEFT OUT")
	for _, t := range plan.Tables {
		rows := "-"
		if t.EstimatedRows >= 0 {
			rows = render.Count(t.EstimatedRows)
		}
		if t.State == protocol.TableSkipped {
			t.Name = "(skipped)"
		}
		out.Row(t.Source, t.Name, rows, render.Dash(strings.Join(t.LeftOut, ",")))
	}
	if err := out.Flush(); err != nil || len(plan.Problems) > 0 {
		return err
	}
	printSQL(c.OutOrStdout(), "The capture would change the source as by:", plan.SQL)
	return nil
}

func printProblems(w io.Writer, problems []protocol.CaptureProblem) {
	var statements []string
	for _, p := range problems {
		_, _ = fmt.Fprintln(w, "problem:", render.Text(p.Text))
		if p.SQL != "" {
			statements = append(statements, p.SQL)
		}
	}
	if len(statements) > 0 {
		printSQL(w, "An administrator of the source must run:", statements)
	}
}

func printSQL(w io.Writer, title string, statements []string) {
	_, _ = fmt.Fprintf(w, "\n%s\n\n", title)
	for _, sql := range statements {
		_, _ = fmt.Fprintln(w, "   ", render.Text(sql))
	}
	_, _ = fmt.Fprintln(w)
}
