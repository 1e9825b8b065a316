package node

import (
	"maps"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver"
	"github.com/tidemark-io/tidemark/internal/service/observe"
)

// openIngestion runs this node's ingestions in the background, and adds the Flight actions that manage them.
func (n *listenerStage) openIngestion(actions map[string]flightserver.Action) {
	s := n.ingestions
	n.runJobs("ingestions", s.Host.Jobs().Reconcile, s.Host.Jobs().Close)
	observe.Ingestions(n.env.Reg, s.Host.States)
	maps.Copy(actions, map[string]flightserver.Action{
		flightrpc.ActionCreateIngestion:       flightserver.NewAction("Start to fill a table from a topic: {name, topic, table, format, from, ...}", s.Create),
		flightrpc.ActionCheckIngestion:        flightserver.NewAction("Make the checks of create_ingestion: {name, topic, table, format, from, ...}", s.Check),
		flightrpc.ActionListIngestions:        flightserver.NewAction("List the ingestions: {}", s.List),
		flightrpc.ActionDescribeIngestion:     flightserver.NewAction("Get an ingestion's state, lag and errors: {name}", s.Describe),
		flightrpc.ActionPauseIngestion:        flightserver.NewAction("Pause an ingestion: {name}", s.Pause),
		flightrpc.ActionResumeIngestion:       flightserver.NewAction("Resume an ingestion: {name, skip, from}", s.Resume),
		flightrpc.ActionAlterIngestion:        flightserver.NewAction("Change an ingestion's settings: {name, set}", s.Alter),
		flightrpc.ActionReplayIngestion:       flightserver.NewAction("Move the records that now fit from the errors table into the table: {name}", s.Replay),
		flightrpc.ActionAcceptIngestion:       flightserver.NewAction("End the warning about the records that the table lacks so far: {name}", s.Accept),
		flightrpc.ActionRebuildIngestion:      flightserver.NewAction("Start to decode a topic again into a new table: {name, set, allow_loss, ...}", s.Refills.Rebuild),
		flightrpc.ActionCheckIngestionRebuild: flightserver.NewAction("Make the first checks of rebuild_ingestion: {name, set, allow_loss, ...}", s.Refills.CheckRebuild),
		flightrpc.ActionDeleteIngestion:       flightserver.NewAction("Delete an ingestion: {name}", s.Delete),
	})
}

// openRebuilds runs this node's rebuilds of tables in the background, and adds the Flight actions that manage them.
func (n *listenerStage) openRebuilds(actions map[string]flightserver.Action) {
	s := n.rebuilds
	n.runJobs("rebuilds", s.Jobs().Reconcile, s.Jobs().Close)
	const shape = "{name, drop, rename, types, add, buckets, bucket_key, partition_by, primary_key, keep_old_ms}"
	maps.Copy(actions, map[string]flightserver.Action{
		flightrpc.ActionRebuildTable:    flightserver.NewAction("Start to rebuild a table, and swap it in: "+shape, s.Start),
		flightrpc.ActionCheckRebuild:    flightserver.NewAction("Find the rows that would stop a rebuild: "+shape, s.Check),
		flightrpc.ActionDescribeRebuild: flightserver.NewAction("Get the state of a table's rebuild: {name, table_id}", s.Describe),
		flightrpc.ActionCancelRebuild:   flightserver.NewAction("End a rebuild before its swap: {name, table_id}", s.Cancel),
		flightrpc.ActionDrainWrites:     flightserver.NewAction("Wait for this node's writes before another node's swap: {table}", s.DrainWrites),
		flightrpc.ActionIsReading:       flightserver.NewAction("Tell another node whether a query reads an old table: {table}", s.IsReading),
	})
}
