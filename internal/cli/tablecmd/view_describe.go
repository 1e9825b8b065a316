package tablecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func newViewList(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{Use: "list", Short: "List views with their plan, state and lag", Args: cli.NoArguments, Example: "  tidemark view list"}
	header := []string{"VIEW", "PLAN", "STATE", "LAG", "SOURCES"}
	return asList(server, c, (*tableclient.Client).ListViews, header, func(v *protocol.View) []any {
		return []any{fclient.ShortName(v.Name), v.Plan.Kind, v.State, viewLag(v), viewSources(v.Plan)}
	})
}

func newViewDescribe(server *fclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use: "describe NAME", Short: "Show a view's query, plan and state", Args: cli.Exactly("NAME"),
		Example: "  tidemark view describe shop.sales --wait",
	}
	await := func(ctx context.Context, c fclient.Call, name string) (*protocol.View, error) {
		return c.Client.AwaitView(ctx, name)
	}
	return asDescribe(server, c, addViewWaitFlag(c), (*tableclient.Client).DescribeView, await, printView)
}

func printView(c fclient.Call, v *protocol.View) error {
	out := render.NewTable(c.OutOrStdout(), "view", fclient.ShortName(v.Name))
	addViewQuery(out, "query", cmp.Or(v.Written, v.Query))
	if v.Written != "" {
		addViewQuery(out, "runs as", v.Query)
	}
	out.Row("sources", viewSources(v.Plan))
	addViewPlan(out, v.Plan)
	out.Row("interval", units.FormatDuration(time.Duration(v.IntervalMs)*time.Millisecond))
	out.RowIf("keep-expired", "yes", v.KeepExpired != nil)
	out.Row("node", v.Node)
	out.RowIf("creator", v.Creator, v.Creator != "")
	addViewState(out, "", v)
	out.RowIf("last round", time.UnixMilli(v.RoundMs).UTC().Format(time.RFC3339), v.Rounds > 0)
	if v.Next != nil {
		addViewQuery(out, "next query", cmp.Or(v.Next.Written, v.Next.Query))
		addViewState(out, "next ", v.Next)
	}
	return out.Flush()
}

func addViewQuery(out *render.Table, label, query string) {
	for line := range strings.Lines(strings.TrimSpace(query)) {
		out.Row(label, strings.TrimRight(line, "\r\n"))
		label = ""
	}
}

func addViewState(out *render.Table, prefix string, v *protocol.View) {
	out.Row(prefix+"state", v.State)
	if v.Reason != "" {
		addViewQuery(out, prefix+"reason", v.Reason)
	}
	out.Row(prefix+"lag", viewLag(v))
}

func addViewPlan(out *render.Table, plan protocol.ViewPlan) {
	out.Row("plan", fmt.Sprintf("%s, because %s", plan.Kind, plan.Reason))
	rounds := "read only the changed rows"
	switch {
	case plan.Scans:
		rounds = "scan the source"
	case plan.Kind == protocol.PlanRecompute:
		rounds = "read the changed rows, and look up those that belong with them"
	}
	out.Row("rounds", rounds)
	out.Row("key", cmp.Or(strings.Join(plan.Key, ","), "none; the view is a log"))
	for _, note := range plan.Notes {
		out.Row("note", note)
	}
}

func viewLag(v *protocol.View) string {
	if v.Lag == nil {
		return "unknown"
	}
	return render.Count(*v.Lag)
}

func viewSources(plan protocol.ViewPlan) string {
	names := make([]string, len(plan.Sources))
	for i, name := range plan.Sources {
		names[i] = fclient.ShortName(name)
	}
	return strings.Join(names, ",")
}

// reportViewPlan prints the plan that a view has got, or would get. It does so even if the wait fails.
func reportViewPlan(ctx context.Context, c fclient.Call, v *protocol.View, done string, isDryRun, waits bool) (err error) {
	if waits {
		var filled *protocol.View
		filled, err = c.Client.AwaitView(ctx, v.Name)
		if err != nil && v.Next != nil {
			done = "began to rebuild"
		}
		v = cmp.Or(filled, v)
	}
	if c.AsJSON {
		return errors.Join(err, render.WriteJSON(c.OutOrStdout(), v))
	}
	if isDryRun {
		done = "dry run"
	}
	out := render.NewTable(c.OutOrStdout(), done, fclient.ShortName(v.Name))
	addViewPlan(out, cmp.Or(v.Next, v).Plan)
	return errors.Join(err, out.Flush())
}
