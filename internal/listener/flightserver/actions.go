package flightserver

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"google.golang.org/grpc/metadata"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// Action is what DoAction runs for one type of request.
type Action struct {
	description string
	run         func(ctx context.Context, body []byte) (any, error)
	// stream, if it is set, replaces run.
	stream func(ctx context.Context, body []byte, send func([]byte) error) error
}

// NewAction returns an action whose body and result are JSON documents. run checks the caller's rights.
func NewAction[Body, Result any](description string, run func(context.Context, Body) (Result, error)) Action {
	return Action{description: description, run: func(ctx context.Context, text []byte) (any, error) {
		body, err := parse[Body](text)
		if err != nil {
			return nil, err
		}
		return run(ctx, body)
	}}
}

// NewStreamAction is [NewAction] for an action that sends any number of results, which must not change afterwards. It has no timeout.
func NewStreamAction[Body any](description string, run func(ctx context.Context, body Body, send func([]byte) error) error) Action {
	return Action{description: description, stream: func(ctx context.Context, text []byte, send func([]byte) error) error {
		body, err := parse[Body](text)
		if err != nil {
			return err
		}
		return run(ctx, body, send)
	}}
}

type empty struct{}

func withoutBody[Result any](run func(context.Context) (Result, error)) func(context.Context, empty) (Result, error) {
	return func(ctx context.Context, _ empty) (Result, error) { return run(ctx) }
}

func withoutResult[Body any](run func(context.Context, Body) error) func(context.Context, Body) (empty, error) {
	return func(ctx context.Context, body Body) (empty, error) { return empty{}, run(ctx, body) }
}

// initWriter answers with may_pack only to a client that knows packed columns. Others copy the whole answer into their command to append.
func initWriter(s *tableservice.Service) func(context.Context) (flightrpc.Writer, error) {
	return func(ctx context.Context) (flightrpc.Writer, error) {
		w, err := s.Writes.InitWriter(ctx)
		accepted := metadata.ValueFromIncomingContext(ctx, flightrpc.AcceptCompressionHeader)
		w.MayPack = w.MayPack && slices.Contains(accepted, "packed")
		return w, err
	}
}

func describeTable(s *tableservice.Service) func(context.Context, flightrpc.DescribeTable) (flightrpc.DescribedTable, error) {
	return func(ctx context.Context, body flightrpc.DescribeTable) (flightrpc.DescribedTable, error) {
		t, err := s.Catalog.DescribeToRead(ctx, body)
		if err != nil {
			return flightrpc.DescribedTable{}, err
		}
		t.SQLColumns = s.Feeds.SQLColumns(t.Name)
		t.ReadWarnings = append(t.ReadWarnings, s.Feeds.ReadWarnings(ctx, t.Name)...)
		t.DeleteWarnings = s.Feeds.DeleteWarnings(ctx, t.Name)
		return t, nil
	}
}

func listNodes(s *tableservice.Service) func(context.Context) (flightrpc.Nodes, error) {
	return func(ctx context.Context) (flightrpc.Nodes, error) {
		live, down, err := s.Nodes.List(ctx)
		return flightrpc.Nodes{Live: live, Down: down}, err
	}
}

func tableActions(s *tableservice.Service) map[string]Action {
	return map[string]Action{
		flightrpc.ActionInitWriter:      NewAction("Allocate an id for an idempotent writer: {}", withoutBody(initWriter(s))),
		flightrpc.ActionListOffsets:     NewAction("Find an offset: {bucket, spec: {kind, timestamp}}", s.Buckets.ListOffsets),
		flightrpc.ActionDescribeBucket:  NewAction("Get a bucket's offsets and size: {bucket}", s.Buckets.DescribeBucket),
		flightrpc.ActionFindLeader:      NewAction("Get a bucket's leader: {bucket}", s.Buckets.FindLeader),
		flightrpc.ActionTrim:            NewAction("Delete a bucket's log below an offset: {bucket, offset}", s.Buckets.Trim),
		flightrpc.ActionCountRows:       NewAction("Count the rows of a table or topic: {name, filter, at}", s.Plans.CountRows),
		flightrpc.ActionCorrectFilter:   NewAction("Make a filter compare enums and their like as PostgreSQL does: {name, filter, follow}", s.Feeds.CorrectFilter),
		flightrpc.ActionCreateDatabase:  NewAction("Create a database: {name}", withoutResult(s.DDL.CreateDatabase)),
		flightrpc.ActionListDatabases:   NewAction("List the databases: {}", withoutBody(s.Catalog.ListDatabases)),
		flightrpc.ActionDropDatabase:    NewAction("Drop an empty database: {name}", withoutResult(s.DDL.DropDatabase)),
		flightrpc.ActionCreateTable:     NewAction("Create a table: {name, schema, options}", s.DDL.CreateTable),
		flightrpc.ActionListTables:      NewAction("List tables: {database}", s.Catalog.ListTables),
		flightrpc.ActionDescribeTable:   NewAction("Get a table's options, schemas and buckets: {name, max_buckets}", describeTable(s)),
		flightrpc.ActionAlterTable:      NewAction("Change a table: {name, add, drop, rename, widen, buckets, retention_ms, retention_bytes, row_ttl_ms, row_ttl_column, compression, byte_planes, add_columns, lake, lake_freshness_ms, log_retention_ms, lake_history_ms, lake_stale_reads, lake_portable_types, sort_by, bloom_filter}", s.DDL.AlterForClient),
		flightrpc.ActionAddColumns:      NewAction("Add the columns that a write needs, if the table allows it: {name, schema}", s.DDL.AddColumns),
		flightrpc.ActionDropTable:       NewAction("Drop a table: {name}", withoutResult(s.DDL.DropTable)),
		flightrpc.ActionCheckRemoval:    NewAction("Make the checks of drop_table, drop_partition or purge_table: {name, action}", s.DDL.CheckRemoval),
		flightrpc.ActionCreatePartition: NewAction("Create a partition unless it exists: {name, key}", s.DDL.CreatePartition),
		flightrpc.ActionPrepareDrop:     NewAction("Send deletes to the tails of a primary-key bucket, as drop_partition does: {bucket}", withoutResult(s.Followers.PrepareDrop)),
		flightrpc.ActionDropPartition:   NewAction("Drop a partition: {name, key}", withoutResult(s.DDL.DropPartition)),

		flightrpc.ActionListNodes: NewAction("List the nodes of a cluster that are live, and those that are down: {}", withoutBody(listNodes(s))),

		flightrpc.ActionDescribeTables: NewAction("Describe a page of the tables: {database, after}", s.Catalog.DescribeTables),
		tableservice.ActionFindTables:  NewAction("Find and describe the tables of a query: {names, check, small_rows, max_buckets}", s.Plans.FindTables),

		tableservice.ActionBeginChange: NewAction("Get the offsets from which a statement's rows must be unchanged: {name}", s.Plans.BeginChange),

		tableservice.ActionListPlainViews: NewAction("List the plain views, with their queries: {names}", s.Catalog.ListPlainViews),

		flightrpc.ActionCreatePartitions: NewAction("Create the partitions that do not exist: {name, keys}", s.DDL.CreatePartitions),
		flightrpc.ActionFindPartitions:   NewAction("Get the buckets of the partitions that exist: {table, keys}", s.Catalog.FindPartitions),
		flightrpc.ActionDescribeBuckets:  NewAction("Get the offsets and sizes of buckets, from any node: {buckets}", s.Buckets.DescribeBuckets),

		flightrpc.ActionSyncTable:    NewAction("Wait until a table's Iceberg copy has all rows so far: {name}", s.Lakes.SyncTable),
		flightrpc.ActionDescribeLake: NewAction("Get the lag, size and last error of a table's Iceberg copy: {name}", s.Lakes.DescribeLake),
		flightrpc.ActionRefreshLake:  NewAction("Commit new rows for an engine that loads a table on another node: {name}", s.Lakes.RefreshLake),
		flightrpc.ActionWriteLake:    NewAction("Write a bucket's Parquet files for another node: {bucket, task}", s.Buckets.WriteLake),

		flightrpc.ActionPlanFiles: NewAction("Get a table as the Parquet files of its lake and tickets for the newer rows: {name, at}", s.Lakes.PlanFiles),
		flightrpc.ActionHoldFiles: NewAction("Keep the files of a plan for longer: {name, version}", withoutResult(s.Lakes.HoldFiles)),

		flightrpc.ActionCaptureOffsets: NewAction("Get the offsets at which captured tables have whole transactions: {names}", s.Plans.QueryOffsets),

		flightrpc.ActionRenameTable:   NewAction("Give a table another name: {name, to}", s.DDL.RenameTable),
		flightrpc.ActionSwapTables:    NewAction("Exchange the names of two tables: {name, to}", withoutResult(s.DDL.SwapTables)),
		flightrpc.ActionSealBucket:    NewAction("Tell another node where a bucket ends before a rebuild's swap: {bucket, close}", s.Buckets.SealBucket),
		flightrpc.ActionBucketSources: NewAction("Tell another node how far ingestions have filled a bucket: {bucket}", s.Buckets.Sources),

		flightrpc.ActionRepairTable:   NewAction("Restore a table's Iceberg copy or primary-key snapshots after files were lost: {name, execute, quick}", s.Lakes.RepairTable),
		flightrpc.ActionPurgeTable:    NewAction("Erase a table's deleted rows and dropped columns now: {name}", s.Purges.PurgeTable),
		flightrpc.ActionDescribePurge: NewAction("Get what a purge_table on this node is waiting for: {name}", s.Purges.DescribePurge),
		flightrpc.ActionRepairBucket:  NewAction("Do a step of repair_table for another node: {bucket, execute, quick}", s.Lakes.RepairBucket),
		flightrpc.ActionPurgePart:     NewAction("Do a step of purge_table for another node: {name, part, bucket, changelog_end}", s.Purges.PurgePart),
	}
}

func (s *service) ListActions(_ *flight.Empty, stream flight.FlightService_ListActionsServer) error {
	all := maps.Clone(s.actions)
	maps.Copy(all, s.o.Actions)
	for name, description := range sqlActions {
		all[name] = Action{description: description}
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
		return withoutRedirect(s.sql.Calls().DoAction(request, stream))
	}
	a, ok := s.actions[request.Type]
	if !ok {
		a, ok = s.o.Actions[request.Type]
	}
	if !ok {
		return invalid("unknown action %q", request.Type)
	}
	if a.stream != nil {
		return a.stream(stream.Context(), request.Body, func(result []byte) error { return stream.Send(&flight.Result{Body: result}) })
	}
	ctx, cancel := context.WithTimeout(stream.Context(), flightrpc.ActionTimeout(request.Type))
	defer cancel()
	ctx, warnings := warning.Collect(withStaleReads(ctx))
	result, err := a.run(ctx, request.Body)
	s.reportIndex(ctx)
	if err != nil {
		return err
	}
	return stream.Send(&flight.Result{Body: flightrpc.WithWarnings(flightrpc.JSON(result), warnings.Take())})
}
