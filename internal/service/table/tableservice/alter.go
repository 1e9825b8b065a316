package tableservice

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// AlterTable changes a table's columns or options. Before a column gets a type that may not hold all its values, they are read.
// So are the times and decimals of a table that gets a lake, and _rest before a client drops a column.
func (s *DDL) AlterTable(ctx context.Context, body flightrpc.AlterTable) (*protocol.Table, error) {
	return s.alterTable(ctx, body, nil, false)
}

// AlterAsPlanned is [DDL.AlterTable] for a change that a job has worked out for a version of a table. It fails with the kind
// Aborted if a column was renamed or dropped since, which the change might undo.
func (s *DDL) AlterAsPlanned(ctx context.Context, planned *tablecatalog.Table, a protocol.Alteration) error {
	_, err := s.alterTable(ctx, flightrpc.AlterTable{Named: protocol.Named{Name: planned.Name}, Alteration: a}, planned, false)
	return err
}

// alterTable involves the jobs that fill the table only for a client, since their own changes come here too. planned may be nil.
func (s *DDL) alterTable(ctx context.Context, body flightrpc.AlterTable, planned *tablecatalog.Table, isForClient bool) (*protocol.Table, error) {
	wantsLake := valueOr(body.Lake, false)
	if body.Widen.Schema == nil && !wantsLake && (len(body.Drop) == 0 || !isForClient) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, CallTimeout)
		defer cancel()
	}
	call := flightrpc.ActionAlterTable
	if body.ChangesOptions() {
		if err := s.access.authorize(ctx, alterOptions, body.Name); err != nil {
			return nil, err
		}
		// add_columns lets writers change the schema, so it needs the right to do that.
		if len(body.Drop)+len(body.Rename) == 0 && body.Add.Schema == nil && body.Widen.Schema == nil && body.Buckets == 0 && body.AddColumns == nil {
			call = alterOptions
		}
	}
	t, err := s.access.table(ctx, call, body.Name)
	if err != nil {
		return nil, err
	}
	if planned != nil {
		if err := t.CheckNamesUnchanged(planned); err != nil {
			return nil, err
		}
	}
	if err := checkNoView(s.catalog, t); err != nil && call != alterOptions && t.Lifecycle.Phase != tablecatalog.Staged {
		return nil, err
	}
	if isForClient {
		if err := s.checkAlteration(ctx, t, body.Alteration); err != nil {
			return nil, err
		}
	}
	s.access.audit(ctx, "alter table", t.Name, describeAlteration(body.Alteration))
	gainsLake := wantsLake && !t.Options.Lake
	if gainsLake {
		if err := s.checkStoredForLake(ctx, t, body.Drop); err != nil {
			return nil, err
		}
	}
	if len(body.Drop)+len(body.Rename) > 0 && isForClient {
		for _, prepare := range s.hooks.BeforeColumnRemoval.All() {
			prepare(ctx, t)
		}
		t, err = s.access.table(ctx, call, body.Name) // which may have gained columns meanwhile
		if err != nil {
			return nil, err
		}
	}
	altered, err := s.catalog.Alter(ctx, t, body.Alteration, s.checkValues)
	if err != nil {
		return nil, err
	}
	warning.AddAll(ctx, textnumbers.InVersions([]arrowcast.Version{t.Newest(), altered.Newest()}))
	if isForClient {
		s.explainExpiry(ctx, t, altered, body.Alteration)
	}
	if gainsLake || body.ChangesRowTTL() || altered.Newest().ID != t.Newest().ID {
		s.nodes.announce(ctx, altered)
	}
	return s.listing.describe(body.Name)
}

// AlterationCheck returns why a table must not be altered so. The context has the session of a user who may alter it.
type AlterationCheck func(context.Context, *tablecatalog.Table, protocol.Alteration) error

func (s *DDL) checkAlteration(ctx context.Context, t *tablecatalog.Table, a protocol.Alteration) error {
	if err := s.checkRowTTL(t, a); err != nil {
		return err
	}
	for _, check := range s.hooks.CheckAlteration.All() {
		if err := check(ctx, t, a); err != nil {
			return err
		}
	}
	return s.checkRest(ctx, t, a.Drop)
}

// AlterForClient is [DDL.AlterTable], but refuses a staged table, since the swap would put the change in place unchecked.
func (s *DDL) AlterForClient(ctx context.Context, body flightrpc.AlterTable) (*protocol.Table, error) {
	s.access.catchUp(ctx)
	if t, err := s.catalog.Table(body.Name); err == nil && t.Lifecycle.Phase == tablecatalog.Staged {
		if err := s.access.authorize(ctx, flightrpc.ActionDescribeTable, body.Name); err != nil {
			return nil, err
		}
		return nil, Errorf(Precondition, "table %q is filled by a rebuild; alter %q", t.Name, t.Lifecycle.Owner)
	}
	return s.alterTable(ctx, body, nil, true)
}

// AddColumns extends a table that has the option for it, so that it takes rows of the given schema.
func (s *DDL) AddColumns(ctx context.Context, body flightrpc.AddColumns) (*protocol.Table, error) {
	t, err := s.access.table(ctx, flightrpc.ActionAddColumns, body.Name)
	if err != nil {
		return nil, err
	}
	if body.Schema.Schema == nil {
		return nil, invalid("%s needs a schema", flightrpc.ActionAddColumns)
	}
	if _, err := extend(ctx, s.catalog, t, body.Schema.Schema); err != nil {
		return nil, err
	}
	return s.listing.describe(body.Name)
}

// AddColumnsAsPlanned is [DDL.AddColumns] with the condition of [DDL.AlterAsPlanned].
func (s *DDL) AddColumnsAsPlanned(ctx context.Context, planned *tablecatalog.Table, input *arrow.Schema) error {
	t, err := s.access.table(ctx, flightrpc.ActionAddColumns, planned.Name)
	if err != nil {
		return err
	}
	if err := t.CheckNamesUnchanged(planned); err != nil {
		return err
	}
	_, err = extend(ctx, s.catalog, t, input)
	return err
}

func extend(ctx context.Context, catalog *tablecatalog.Catalog, t *tablecatalog.Table, input *arrow.Schema) (*tablecatalog.Table, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	return catalog.Extend(ctx, t, input)
}

// checkValues converts every stored value of some columns, for which the caller needs the right to read.
func (s *DDL) checkValues(ctx context.Context, t *tablecatalog.Table, from, to arrowcast.Version) error {
	converter := arrowcast.ByID(from, to)
	return s.eachStored(ctx, t, from, func(id meta.BucketID, rows arrow.RecordBatch) error {
		err := converter.Each(rows, func(arrow.RecordBatch) error { return nil })
		if errors.Is(err, arrowcast.ErrMismatch) {
			return fmt.Errorf("bucket %s has a value outside the range of the finer unit or the new number type: %w", id, err)
		}
		return err
	})
}

// eachStored calls f with every stored value of some columns.
func (s *DDL) eachStored(ctx context.Context, t *tablecatalog.Table, columns arrowcast.Version, f func(meta.BucketID, arrow.RecordBatch) error) error {
	ctx, cancel := context.WithCancel(ctx) // ends a relayed scan that is left early
	defer cancel()
	ticket := flightrpc.Scan{Op: flightrpc.OpScan, SchemaID: &columns.ID, MaxBytes: -1, Forward: true}
	ticket.Columns = arrowcast.Names(columns.Schema)
	// The second pass reads only what was written during the first, which can take long.
	checked := map[meta.BucketID]*int64{}
	for range 2 {
		for p := range t.Partitions() {
			for n := range p.Buckets() {
				id := meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}
				ticket.Bucket, ticket.Offset = WireBucket(id), checked[id]
				visit := func(rows arrow.RecordBatch, _ protocol.Batch) error { return f(id, rows) }
				next, err := s.readStored(ctx, ticket, t.Keyed() && checked[id] == nil, visit)
				if err != nil && KindOf(err) != NotFound { // a dropped partition has no values
					return err
				}
				checked[id] = next
			}
		}
		var err error
		if t, err = s.catalog.ByID(t.ID); err != nil {
			return err
		}
	}
	return nil
}

// readStored reads a bucket's log and, if asked, its current rows. It returns the offset to go on from, or nil for the start.
func (s *DDL) readStored(ctx context.Context, ticket flightrpc.Scan, current bool, f func(arrow.RecordBatch, protocol.Batch) error) (*int64, error) {
	log := decodingOutput(ticket, f)
	if err := s.scans.scanResuming(ctx, log); err != nil || !current {
		return log.rest.Offset, err
	}
	ticket.Snapshot = true
	return log.rest.Offset, s.scans.scanResuming(ctx, decodingOutput(ticket, f))
}

// checkStoredForLake refuses a lake for a table that has values which would stop its rounds.
func (s *DDL) checkStoredForLake(ctx context.Context, t *tablecatalog.Table, dropped []string) error {
	var limited []int
	for i, f := range t.Newest().Schema.Fields() {
		if s.lake != nil && s.lake.LimitsValues(f.Type) && !slices.Contains(dropped, f.Name) {
			limited = append(limited, i)
		}
	}
	if len(limited) == 0 {
		return nil
	}
	// The caller learns no value, so it needs no right to read.
	return s.eachStored(auth.WithoutSession(ctx), t, t.Newest().At(limited), func(id meta.BucketID, rows arrow.RecordBatch) error {
		if err := s.lake.CheckRows(rows); err != nil {
			return invalid("bucket %s has a value that a lake cannot hold: %v", id, err)
		}
		return nil
	})
}
