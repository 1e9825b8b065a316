package node

import (
	"maps"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// openCaptures runs this node's captures in the background, and adds the Flight actions that manage them.
func (n *listenerStage) openCaptures(actions map[string]flightserver.Action) {
	s := n.captures
	n.runJobs("captures", s.Jobs().Reconcile, s.Jobs().Close)
	observe.Captures(n.env.Reg, s.States)
	maps.Copy(actions, map[string]flightserver.Action{
		flightrpc.ActionCreateCapture:   flightserver.NewAction("Start to copy and follow PostgreSQL tables: {name, from, password, tables, ...}", s.Create),
		flightrpc.ActionCheckCapture:    flightserver.NewAction("Make the checks of create_capture: {name, from, password, tables, ...}", s.Check),
		flightrpc.ActionListCaptures:    flightserver.NewAction("List the captures: {}", s.List),
		flightrpc.ActionDescribeCapture: flightserver.NewAction("Get the state of a capture and its tables: {name}", s.Describe),
		flightrpc.ActionPauseCapture:    flightserver.NewAction("Pause a capture: {name}", s.Pause),
		flightrpc.ActionResumeCapture:   flightserver.NewAction("Resume a capture and its stopped tables: {name, accept_new_source}", s.Resume),
		flightrpc.ActionAlterCapture:    flightserver.NewAction("Change a capture's settings: {name, from, password, tables, ...}", s.Alter),
		flightrpc.ActionSyncCapture:     flightserver.NewAction("Ask a capture to reach the present of its source: {name}", s.Sync),
		flightrpc.ActionVerifyCapture:   flightserver.NewAction("Start to compare a capture's rows with its source: {name, tables, repair}", s.Verify),
		flightrpc.ActionDeleteCapture:   flightserver.NewAction("Delete a capture and its slot: {name}", s.Delete),
	})
}
