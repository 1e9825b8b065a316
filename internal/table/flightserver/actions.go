package flightserver

import (
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow-go/v18/arrow/flight"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

type action struct {
	description string
	run         func(s *service, ctx context.Context, body []byte) (any, error)
}

type empty struct{}

func newAction[Body, Result any](description string, run func(*service, context.Context, Body) (Result, error)) action {
	return action{description, func(s *service, ctx context.Context, text []byte) (any, error) {
		body, err := parse[Body](text)
		if err != nil {
			return nil, err
		}
		return run(s, ctx, body)
	}}
}

var actions = map[string]action{
	protocol.ActionInitWriter:      newAction("Allocate an id for an idempotent writer: {}", (*service).initWriter),
	protocol.ActionListOffsets:     newAction("Find an offset: {bucket, spec: {kind, timestamp}}", (*service).listOffsets),
	protocol.ActionDescribeBucket:  newAction("Get a bucket's offsets and size: {bucket}", (*service).describeBucket),
	protocol.ActionFindLeader:      newAction("Get a bucket's leader: {bucket}", (*service).findLeader),
	protocol.ActionTrim:            newAction("Delete a bucket's log below an offset: {bucket, offset}", (*service).trim),
	protocol.ActionCreateDatabase:  newAction("Create a database: {name}", (*service).createDatabase),
	protocol.ActionListDatabases:   newAction("List the databases: {}", (*service).listDatabases),
	protocol.ActionDropDatabase:    newAction("Drop an empty database: {name}", (*service).dropDatabase),
	protocol.ActionCreateTable:     newAction("Create a table: {name, schema, options}", (*service).createTable),
	protocol.ActionListTables:      newAction("List tables: {database}", (*service).listTables),
	protocol.ActionDescribeTable:   newAction("Get a table's options, schemas and buckets: {name}", (*service).describeTable),
	protocol.ActionAlterTable:      newAction("Change a table: {name, add, drop, rename, widen, buckets, retention_ms, retention_bytes, compression}", (*service).alterTable),
	protocol.ActionDropTable:       newAction("Drop a table: {name}", (*service).dropTable),
	protocol.ActionCreatePartition: newAction("Create a partition unless it exists: {name, key}", (*service).createPartition),
	protocol.ActionDropPartition:   newAction("Drop a partition: {name, key}", (*service).dropPartition),
}

func (s *service) ListActions(_ *flight.Empty, stream flight.FlightService_ListActionsServer) error {
	for _, name := range slices.Sorted(maps.Keys(actions)) {
		if err := stream.Send(&flight.ActionType{Type: name, Description: actions[name].description}); err != nil {
			return err
		}
	}
	return nil
}

func (s *service) DoAction(request *flight.Action, stream flight.FlightService_DoActionServer) error {
	a, ok := actions[request.Type]
	if !ok {
		return invalid("unknown action %q", request.Type)
	}
	ctx, cancel := context.WithTimeout(stream.Context(), flightrpc.CallTimeout)
	defer cancel()
	result, err := a.run(s, ctx, request.Body)
	if s.reportIndex(ctx); err != nil {
		return err
	}
	return stream.Send(&flight.Result{Body: flightrpc.JSON(result)})
}

func (s *service) initWriter(ctx context.Context, _ empty) (w protocol.Writer, err error) {
	if err = authorize(ctx, protocol.ActionInitWriter, ""); err == nil {
		w.ID, err = s.NewWriterID(ctx)
	}
	return w, err
}

// logFor authorizes an action and opens its bucket.
func (s *service) logFor(ctx context.Context, action string, b protocol.Bucket) (Log, error) {
	if _, err := s.tableOf(ctx, action, b); err != nil {
		return nil, err
	}
	return s.openLog(ctx, b)
}

func (s *service) listOffsets(ctx context.Context, body protocol.ListOffsets) (result protocol.Offset, err error) {
	log, err := s.logFor(ctx, protocol.ActionListOffsets, body.Bucket)
	switch spec := body.Spec; {
	case err != nil:
	case spec.Kind == "earliest" && spec.Timestamp == nil:
		result.Offset = log.State().LogStart
	case spec.Kind == "latest" && spec.Timestamp == nil:
		result.Offset = log.State().HighWatermark
	case spec.Kind == "timestamp" && spec.Timestamp != nil:
		result.Offset, err = log.OffsetForTimestamp(ctx, *spec.Timestamp)
	default:
		err = invalid(`the kind of offset is "earliest", "latest", or "timestamp" with a timestamp`)
	}
	return result, err
}

func (s *service) describeBucket(ctx context.Context, body protocol.OnBucket) (protocol.BucketState, error) {
	log, err := s.logFor(ctx, protocol.ActionDescribeBucket, body.Bucket)
	if err != nil {
		return protocol.BucketState{}, err
	}
	return log.State(), nil
}

func (s *service) findLeader(ctx context.Context, body protocol.OnBucket) (protocol.Node, error) {
	if _, err := s.tableOf(ctx, protocol.ActionFindLeader, body.Bucket); err != nil {
		return protocol.Node{}, err
	}
	leader, err := s.leader(body.Bucket)
	return s.relative(leader), err
}

func (s *service) trim(ctx context.Context, body protocol.Trim) (protocol.BucketState, error) {
	log, err := s.logFor(ctx, protocol.ActionTrim, body.Bucket)
	if err != nil {
		return protocol.BucketState{}, err
	}
	err = log.(bucketLog).bucket.Trim(ctx, body.Offset)
	return log.State(), err
}

func (s *service) createDatabase(ctx context.Context, body protocol.Named) (empty, error) {
	if err := authorize(ctx, protocol.ActionCreateDatabase, body.Name); err != nil {
		return empty{}, err
	}
	return empty{}, s.Catalog.CreateDatabase(ctx, body.Name)
}

func (s *service) dropDatabase(ctx context.Context, body protocol.Named) (empty, error) {
	if err := authorize(ctx, protocol.ActionDropDatabase, body.Name); err != nil {
		return empty{}, err
	}
	s.catchUp(ctx)
	return empty{}, s.Catalog.DropDatabase(ctx, body.Name)
}

func (s *service) listDatabases(ctx context.Context, _ empty) (protocol.Names, error) {
	s.catchUp(ctx)
	return protocol.Names{Names: slices.DeleteFunc(s.Catalog.Databases(), func(name string) bool {
		return !mayDescribeDatabase(ctx, name) && len(s.tableNames(ctx, name)) == 0
	})}, nil
}

func mayDescribeDatabase(ctx context.Context, name string) bool {
	return auth.Allowed(ctx, auth.Describe, auth.Topic(name+"."))
}

func (s *service) tableNames(ctx context.Context, database string) []string {
	names := append([]string{}, s.Catalog.Names(database)...)
	if database == protocol.KafkaDatabase && s.Topics != nil {
		for _, topic := range s.Topics.Names() {
			names = append(names, database+"."+topic)
		}
	}
	return describable(ctx, names)
}

func (s *service) listTables(ctx context.Context, body protocol.ListTables) (_ protocol.Names, err error) {
	s.catchUp(ctx)
	if body.Database != "" && mayDescribeDatabase(ctx, body.Database) {
		err = s.Catalog.CheckDatabase(body.Database)
	}
	return protocol.Names{Names: s.tableNames(ctx, body.Database)}, err
}

func (s *service) createTable(ctx context.Context, body protocol.CreateTable) (*protocol.Table, error) {
	if err := authorize(ctx, protocol.ActionCreateTable, body.Name); err != nil {
		return nil, err
	}
	if _, err := s.Catalog.Create(ctx, body.Name, body.Schema.Schema, body.Options); err != nil {
		return nil, err
	}
	return s.describe(body.Name)
}

func (s *service) describeTable(ctx context.Context, body protocol.Named) (*protocol.Table, error) {
	if err := authorize(ctx, protocol.ActionDescribeTable, body.Name); err != nil {
		return nil, err
	}
	s.catchUp(ctx)
	return s.describe(body.Name)
}

func (s *service) alterTable(ctx context.Context, body protocol.AlterTable) (*protocol.Table, error) {
	call := protocol.ActionAlterTable
	if body.RetentionMs != nil || body.RetentionBytes != nil || body.Compression != nil {
		if err := authorize(ctx, alterOptions, body.Name); err != nil {
			return nil, err
		}
		if len(body.Drop)+len(body.Rename) == 0 && body.Add.Schema == nil && body.Widen.Schema == nil && body.Buckets == 0 {
			call = alterOptions
		}
	}
	t, err := s.table(ctx, call, body.Name)
	if err != nil {
		return nil, err
	}
	if _, err := s.Catalog.Alter(ctx, t, body.Alteration); err != nil {
		return nil, err
	}
	return s.describe(body.Name)
}

func (s *service) dropTable(ctx context.Context, body protocol.Named) (empty, error) {
	t, err := s.table(ctx, protocol.ActionDropTable, body.Name)
	if err != nil {
		return empty{}, err
	}
	return empty{}, s.Catalog.Drop(ctx, t)
}

func (s *service) createPartition(ctx context.Context, body protocol.NamedPartition) (protocol.Bucket, error) {
	t, err := s.table(ctx, protocol.ActionCreatePartition, body.Name)
	if err != nil {
		return protocol.Bucket{}, err
	}
	partition, err := s.Catalog.EnsurePartition(ctx, t.ID, body.Key)
	return wireBucket(meta.BucketID{Table: t.ID, Partition: partition}), err
}

func (s *service) dropPartition(ctx context.Context, body protocol.NamedPartition) (empty, error) {
	t, err := s.table(ctx, protocol.ActionDropPartition, body.Name)
	if err != nil {
		return empty{}, err
	}
	return empty{}, s.Catalog.DropPartition(ctx, t, body.Key)
}
