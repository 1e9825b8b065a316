package node

import (
	"maps"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
)

// openViews runs this node's views in the background, and adds the Flight actions that manage them.
func (n *listenerStage) openViews(actions map[string]flightserver.Action) {
	s := n.views
	n.runJobs("views", s.Host.Jobs().Reconcile, s.Host.Jobs().Close)
	const spec = "{name, query, primary_key, buckets, lake, interval_ms, keep_expired}"
	maps.Copy(actions, map[string]flightserver.Action{
		flightrpc.ActionCreateView:   flightserver.NewAction("Start to keep a table equal to a query: "+spec, s.Create),
		flightrpc.ActionCheckView:    flightserver.NewAction("Get the plan that create_view would choose: "+spec, s.Check),
		flightrpc.ActionListViews:    flightserver.NewAction("List the views: {}", s.List),
		flightrpc.ActionDescribeView: flightserver.NewAction("Get a view's plan, state and lag: {name}", s.Describe),
		flightrpc.ActionAwaitView:    flightserver.NewAction("Wait until a view has everything written so far: {name}", s.Await),
		flightrpc.ActionPauseView:    flightserver.NewAction("Pause a view: {name}", s.Pause),
		flightrpc.ActionResumeView:   flightserver.NewAction("Resume a view: {name, skip_lost}", s.Resume),
		flightrpc.ActionAlterView:    flightserver.NewAction("Change or rebuild a view: {name, query, primary_key, rebuild, ...}", s.Alter),
		flightrpc.ActionVerifyView:   flightserver.NewAction("Compare a view with its query: {name}", s.Verify),
		flightrpc.ActionDeleteView:   flightserver.NewAction("Delete a view and its rows: {name}", s.Delete),
		flightrpc.ActionViewFailures: flightserver.NewAction("Tell another node why this node's views fail: {wake}", s.Host.Failures),

		view.ActionTranslatePlainViews: flightserver.NewAction("Get plain views for the present types of their sources: {names}", s.Relations.TranslatePlain),
	})
}
