package flightserver

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

type action struct {
	description string
	run         func(s *tableservice.Service, ctx context.Context, body []byte) (any, error)
}

type empty struct{}

type handler[Body, Result any] = func(*tableservice.Service, context.Context, Body) (Result, error)

func newAction[Body, Result any](description string, run handler[Body, Result]) action {
	return action{description, func(s *tableservice.Service, ctx context.Context, text []byte) (any, error) {
		body, err := parse[Body](text)
		if err != nil {
			return nil, err
		}
		return run(s, ctx, body)
	}}
}

func withoutBody[Result any](run func(*tableservice.Service, context.Context) (Result, error)) handler[empty, Result] {
	return func(s *tableservice.Service, ctx context.Context, _ empty) (Result, error) { return run(s, ctx) }
}

func withoutResult[Body any](run func(*tableservice.Service, context.Context, Body) error) handler[Body, empty] {
	return func(s *tableservice.Service, ctx context.Context, body Body) (empty, error) {
		return empty{}, run(s, ctx, body)
	}
}

var actions = map[string]action{
	protocol.ActionInitWriter:      newAction("Allocate an id for an idempotent writer: {}", withoutBody((*tableservice.Service).InitWriter)),
	protocol.ActionListOffsets:     newAction("Find an offset: {bucket, spec: {kind, timestamp}}", (*tableservice.Service).ListOffsets),
	protocol.ActionDescribeBucket:  newAction("Get a bucket's offsets and size: {bucket}", (*tableservice.Service).DescribeBucket),
	protocol.ActionFindLeader:      newAction("Get a bucket's leader: {bucket}", (*tableservice.Service).FindLeader),
	protocol.ActionTrim:            newAction("Delete a bucket's log below an offset: {bucket, offset}", (*tableservice.Service).Trim),
	protocol.ActionCountRows:       newAction("Count the rows of a table or topic: {name, filter, at}", (*tableservice.Service).CountRows),
	protocol.ActionCreateDatabase:  newAction("Create a database: {name}", withoutResult((*tableservice.Service).CreateDatabase)),
	protocol.ActionListDatabases:   newAction("List the databases: {}", withoutBody((*tableservice.Service).ListDatabases)),
	protocol.ActionDropDatabase:    newAction("Drop an empty database: {name}", withoutResult((*tableservice.Service).DropDatabase)),
	protocol.ActionCreateTable:     newAction("Create a table: {name, schema, options}", (*tableservice.Service).CreateTable),
	protocol.ActionListTables:      newAction("List tables: {database}", (*tableservice.Service).ListTables),
	protocol.ActionDescribeTable:   newAction("Get a table's options, schemas and buckets: {name}", (*tableservice.Service).DescribeTable),
	protocol.ActionAlterTable:      newAction("Change a table: {name, add, drop, rename, widen, buckets, retention_ms, retention_bytes, compression, add_columns, lake, lake_freshness_ms, log_retention_ms, lake_history_ms, lake_stale_reads, lake_portable_types, sort_by, bloom_filter}", (*tableservice.Service).AlterForClient),
	protocol.ActionAddColumns:      newAction("Add the columns that a write needs, if the table allows it: {name, schema}", (*tableservice.Service).AddColumns),
	protocol.ActionDropTable:       newAction("Drop a table: {name}", withoutResult((*tableservice.Service).DropTable)),
	protocol.ActionCheckRemoval:    newAction("Make the checks of drop_table, drop_partition or purge_table: {name, action}", (*tableservice.Service).CheckRemoval),
	protocol.ActionCreatePartition: newAction("Create a partition unless it exists: {name, key}", (*tableservice.Service).CreatePartition),
	protocol.ActionPrepareDrop:     newAction("Send deletes to the tails of a primary-key bucket, as drop_partition does: {bucket}", withoutResult((*tableservice.Service).PrepareDrop)),
	protocol.ActionDropPartition:   newAction("Drop a partition: {name, key}", withoutResult((*tableservice.Service).DropPartition)),

	protocol.ActionCreatePartitions: newAction("Create the partitions that do not exist: {name, keys}", (*tableservice.Service).CreatePartitions),

	protocol.ActionSyncTable:    newAction("Wait until a table's Iceberg copy has all rows so far: {name}", (*tableservice.Service).SyncTable),
	protocol.ActionDescribeLake: newAction("Get the lag, size and last error of a table's Iceberg copy: {name}", (*tableservice.Service).DescribeLake),
	protocol.ActionRefreshLake:  newAction("Commit new rows for an engine that loads a table on another node: {name}", (*tableservice.Service).RefreshLake),
	protocol.ActionWriteLake:    newAction("Write a bucket's Parquet files for another node: {bucket, task}", (*tableservice.Service).WriteLake),

	protocol.ActionPlanFiles: newAction("Get a table as the Parquet files of its lake and tickets for the newer rows: {name, at}", (*tableservice.Service).PlanFiles),
	protocol.ActionHoldFiles: newAction("Keep the files of a plan for longer: {name, version}", withoutResult((*tableservice.Service).HoldFiles)),

	protocol.ActionCaptureOffsets: newAction("Get the offsets at which captured tables have whole transactions: {names}", (*tableservice.Service).CaptureOffsets),

	protocol.ActionRenameTable: newAction("Give a table another name: {name, to}", (*tableservice.Service).RenameTable),
	protocol.ActionSwapTables:  newAction("Exchange the names of two tables: {name, to}", withoutResult((*tableservice.Service).SwapTables)),
	protocol.ActionSealBucket:  newAction("Tell another node where a bucket ends before a rebuild's swap: {bucket}", (*tableservice.Service).SealBucket),

	protocol.ActionRepairTable:   newAction("Restore a table's Iceberg copy or primary-key snapshots after files were lost: {name, execute, quick}", (*tableservice.Service).RepairTable),
	protocol.ActionPurgeTable:    newAction("Erase a table's deleted rows and dropped columns now: {name}", (*tableservice.Service).PurgeTable),
	protocol.ActionDescribePurge: newAction("Get what a purge_table on this node is waiting for: {name}", (*tableservice.Service).DescribePurge),
	protocol.ActionRepairBucket:  newAction("Do a step of repair_table for another node: {bucket, execute, quick}", (*tableservice.Service).RepairBucket),
	protocol.ActionPurgePart:     newAction("Do a step of purge_table for another node: {name, part, bucket, changelog_end}", (*tableservice.Service).PurgePart),
}

// Action is an action of another subsystem.
type Action = action

// NewAction returns an action whose body and result are JSON documents. run checks the caller's rights.
func NewAction[Body, Result any](description string, run func(context.Context, Body) (Result, error)) Action {
	return newAction(description, func(_ *tableservice.Service, ctx context.Context, body Body) (Result, error) { return run(ctx, body) })
}

func (s *service) ListActions(_ *flight.Empty, stream flight.FlightService_ListActionsServer) error {
	all := maps.Clone(actions)
	maps.Copy(all, s.o.Actions)
	for name, description := range sqlActions {
		all[name] = action{description: description}
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if err := stream.Send(&flight.ActionType{Type: name, Description: all[name].description}); err != nil {
			return err
		}
	}
	return nil
}

func (s *service) DoAction(request *flight.Action, stream flight.FlightService_DoActionServer) error {
	if sqlActions[request.Type] != "" || slices.Contains(unimplementedSQLActions, request.Type) {
		return s.sql.Calls().DoAction(request, stream)
	}
	a, ok := actions[request.Type]
	if !ok {
		a, ok = s.o.Actions[request.Type]
	}
	if !ok {
		return invalid("unknown action %q", request.Type)
	}
	ctx, cancel := context.WithTimeout(stream.Context(), flightrpc.ActionTimeout(request.Type))
	defer cancel()
	result, err := a.run(s.o.Tables, ctx, request.Body)
	s.reportIndex(ctx)
	if err != nil {
		return err
	}
	return stream.Send(&flight.Result{Body: flightrpc.JSON(result)})
}
