package node

import (
	"maps"

	"github.com/tidemark-io/tidemark/internal/job/view"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// openViews runs this node's views in the background, and adds the Flight actions that manage them.
func (n *Node) openViews(actions map[string]flightserver.Action) {
	s := n.views
	n.runJobs("views", s.Host.Jobs().Reconcile, s.Host.Jobs().Close)
	const spec = "{name, query, primary_key, buckets, lake, interval_ms}"
	maps.Copy(actions, map[string]flightserver.Action{
		protocol.ActionCreateView:   flightserver.NewAction("Start to keep a table equal to a query: "+spec, s.Create),
		protocol.ActionCheckView:    flightserver.NewAction("Get the plan that create_view would choose: "+spec, s.Check),
		protocol.ActionListViews:    flightserver.NewAction("List the views: {}", s.List),
		protocol.ActionDescribeView: flightserver.NewAction("Get a view's plan, state and lag: {name}", s.Describe),
		protocol.ActionAwaitView:    flightserver.NewAction("Wait until a view has everything written so far: {name}", s.Await),
		protocol.ActionPauseView:    flightserver.NewAction("Pause a view: {name}", s.Pause),
		protocol.ActionResumeView:   flightserver.NewAction("Resume a view: {name, skip_lost}", s.Resume),
		protocol.ActionAlterView:    flightserver.NewAction("Change or rebuild a view: {name, query, primary_key, rebuild, ...}", s.Alter),
		protocol.ActionVerifyView:   flightserver.NewAction("Compare a view with its query: {name}", s.Verifier.Verify),
		protocol.ActionDeleteView:   flightserver.NewAction("Delete a view and its rows: {name}", s.Delete),
		protocol.ActionViewFailures: flightserver.NewAction("Tell another node why this node's views fail: {wake}", s.Host.Failures),

		view.ActionTranslatePlainViews: flightserver.NewAction("Get plain views for the present types of their sources: {names}", s.Relations.TranslatePlain),
	})
}
