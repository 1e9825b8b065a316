package tableservice

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// announceTimeout is how long a schema change waits for a node to apply it.
const announceTimeout = 5 * time.Second

// AlterTable changes a table's columns or options. Before a column gets a type that may not hold all its values, they are read.
// So are the times and decimals of a table that gets a lake.
func (s *Service) AlterTable(ctx context.Context, body protocol.AlterTable) (*protocol.Table, error) {
	return s.alterTable(ctx, body, nil)
}

// alterTable calls beforeRemoval, unless that is nil, before it drops or renames a column.
func (s *Service) alterTable(ctx context.Context, body protocol.AlterTable, beforeRemoval func(context.Context, *tablecatalog.Table)) (*protocol.Table, error) {
	wantsLake := valueOr(body.Lake, false)
	if body.Widen.Schema == nil && !wantsLake {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, CallTimeout)
		defer cancel()
	}
	call := protocol.ActionAlterTable
	if body.ChangesOptions() {
		if err := s.authorize(ctx, alterOptions, body.Name); err != nil {
			return nil, err
		}
		// add_columns lets writers change the schema, so it needs the right to do that.
		if len(body.Drop)+len(body.Rename) == 0 && body.Add.Schema == nil && body.Widen.Schema == nil && body.Buckets == 0 && body.AddColumns == nil {
			call = alterOptions
		}
	}
	t, err := s.table(ctx, call, body.Name)
	if err != nil {
		return nil, err
	}
	if err := s.checkNoView(t); err != nil && call != alterOptions && t.Lifecycle.Phase != tablecatalog.Staged {
		return nil, err
	}
	s.audit(ctx, "alter table", t.Name, describeAlteration(body.Alteration))
	gainsLake := wantsLake && !t.Options.Lake
	if gainsLake {
		if err := s.checkStoredForLake(ctx, t, body.Drop); err != nil {
			return nil, err
		}
	}
	if len(body.Drop)+len(body.Rename) > 0 && beforeRemoval != nil {
		beforeRemoval(ctx, t)
		t, err = s.table(ctx, call, body.Name) // which may have gained columns meanwhile
		if err != nil {
			return nil, err
		}
	}
	altered, err := s.o.Catalog.Alter(ctx, t, body.Alteration, s.checkValues)
	if err != nil {
		return nil, err
	}
	if gainsLake || altered.Newest().ID != t.Newest().ID {
		s.announce(ctx, altered)
	}
	return s.describe(body.Name)
}

// BeforeColumnRemoval has f called before each alteration by a client that drops or renames a column. Call it before the service takes calls.
func (s *Service) BeforeColumnRemoval(f func(context.Context, *tablecatalog.Table)) {
	s.beforeRemoval = f
}

// AlterForClient is [Service.AlterTable], but refuses a staged table, since the swap would put the change in place unchecked.
func (s *Service) AlterForClient(ctx context.Context, body protocol.AlterTable) (*protocol.Table, error) {
	s.catchUp(ctx)
	t, err := s.o.Catalog.Table(body.Name)
	if err == nil && t.Lifecycle.Phase == tablecatalog.Staged {
		if err := s.authorize(ctx, protocol.ActionDescribeTable, body.Name); err != nil {
			return nil, err
		}
		return nil, Errorf(Precondition, "table %q is filled by a rebuild; alter %q", t.Name, t.Lifecycle.Owner)
	}
	return s.alterTable(ctx, body, s.beforeRemoval)
}

// AddColumns extends a table that has the option for it, so that it takes rows of the given schema.
func (s *Service) AddColumns(ctx context.Context, body protocol.AddColumns) (*protocol.Table, error) {
	t, err := s.table(ctx, protocol.ActionAddColumns, body.Name)
	if err != nil {
		return nil, err
	}
	if body.Schema.Schema == nil {
		return nil, invalid("%s needs a schema", protocol.ActionAddColumns)
	}
	if _, err := s.extend(ctx, t, body.Schema.Schema); err != nil {
		return nil, err
	}
	return s.describe(body.Name)
}

func (s *Service) extend(ctx context.Context, t *tablecatalog.Table, input *arrow.Schema) (*tablecatalog.Table, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	return s.o.Catalog.Extend(ctx, t, input)
}

// announce waits until the leaders of a table's buckets have applied this node's metadata. Appends do not consult the
// metadata store, so a leader that lags would go on acknowledging values of a dropped column. The change is committed
// already, and a leader that cannot be reached is no reason to report a failure.
func (s *Service) announce(ctx context.Context, t *tablecatalog.Table) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	var calls sync.WaitGroup
	told := map[int32]bool{s.o.NodeID: true}
	for p := range t.Partitions() {
		for n, b := range p.Buckets() {
			leader := s.node(s.o.Tablets.Leader(b))
			if leader.ID < 0 || told[leader.ID] {
				continue
			}
			told[leader.ID] = true
			calls.Go(func() {
				if peer, err := s.o.Peers.Peer(leader, s.o.Meta.View().Index()); err == nil {
					_, _ = peer.DescribeBucket(ctx, wireBucket(meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}))
				}
			})
		}
	}
	calls.Wait()
}

// checkValues converts every stored value of some columns, for which the caller needs the right to read.
func (s *Service) checkValues(ctx context.Context, t *tablecatalog.Table, from, to arrowcast.Version) error {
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
func (s *Service) eachStored(ctx context.Context, t *tablecatalog.Table, columns arrowcast.Version, f func(meta.BucketID, arrow.RecordBatch) error) error {
	ctx, cancel := context.WithCancel(ctx) // ends a relayed scan that is left early
	defer cancel()
	ticket := protocol.Scan{Op: protocol.OpScan, SchemaID: &columns.ID, MaxBytes: -1, Forward: true}
	ticket.Columns = arrowcast.Names(columns.Schema)
	// The second pass reads only what was written during the first, which can take long.
	checked := map[meta.BucketID]*int64{}
	for range 2 {
		for p := range t.Partitions() {
			for n := range p.Buckets() {
				id := meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}
				ticket.Bucket, ticket.Offset = wireBucket(id), checked[id]
				visit := func(rows arrow.RecordBatch, _ protocol.Batch) error { return f(id, rows) }
				next, err := s.readStored(ctx, ticket, t.Keyed() && checked[id] == nil, visit)
				if err != nil && KindOf(err) != NotFound { // a dropped partition has no values
					return err
				}
				checked[id] = next
			}
		}
		var err error
		if t, err = s.o.Catalog.ByID(t.ID); err != nil {
			return err
		}
	}
	return nil
}

// readStored reads a bucket's log and, if asked, its current rows. It returns the offset to go on from, or nil for the start.
func (s *Service) readStored(ctx context.Context, ticket protocol.Scan, current bool, f func(arrow.RecordBatch, protocol.Batch) error) (*int64, error) {
	log := &reader{f: f, left: math.MaxInt64, ticket: ticket}
	if err := s.readTicket(ctx, log); err != nil || !current {
		return log.ticket.Offset, err
	}
	ticket.Snapshot = true
	return log.ticket.Offset, s.readTicket(ctx, &reader{f: f, left: math.MaxInt64, ticket: ticket})
}
