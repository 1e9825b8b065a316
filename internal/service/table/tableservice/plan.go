package tableservice

import (
	"context"
	"errors"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Plan is a read of a table or topic, as one ticket for each bucket that may have rows that match.
type Plan struct {
	Table *protocol.Table
	// Schema has the columns of the result.
	Schema *arrow.Schema
	// Tickets has the order of Table.Buckets. Any node serves them.
	Tickets []flightrpc.Scan
	// Rows is the number of rows of the result, or -1 if it is unknown.
	Rows int64

	selection flightrpc.Selection
	filter    *compiledFilter // kept for the scans of the tickets
	loads     loadState       // from before the table was described
	snapshot  bool
	at        map[meta.BucketID]protocol.BucketOffset // nil unless the read is at offsets
	buckets   []protocol.Placement                    // of the tickets
	counters  protocol.ScanCounters
	// ends has those that [Plans.Pin] has found, in the order of the tickets. It is nil for a topic and for a read at offsets.
	ends  []bucketEnd
	began roundStart
}

// Plans turns a read of a table into tickets, fixes their ranges, and counts their rows.
type Plans struct {
	access  *Access
	nodes   *Nodes
	listing *Catalog
	filters *Filters
	feeds   *Feeds
	buckets *Buckets
	scans   *Scans
	meta    *meta.Log
	catalog *tablecatalog.Catalog
	tablets *tablethost.Host
	now     func() time.Time
	hooks   *Hooks
	seen    seenEnds
}

// KeepStoredBatches makes the tickets return each stored batch by itself instead of merging small ones.
func (p *Plan) KeepStoredBatches() {
	for i := range p.Tickets {
		p.Tickets[i].Merge = false
	}
}

// Plan authorizes and checks a read. Its tickets read up to the high watermark that they find; see [Plans.Pin].
func (s *Plans) Plan(ctx context.Context, name string, selection flightrpc.Selection) (*Plan, error) {
	began := s.seen.mark(s.meta.View())
	if err := s.access.authorizeRead(ctx, flightrpc.OpRead, name); err != nil {
		return nil, err
	}
	if err := s.access.awaitLoadsToRead(ctx, protocol.FullName(name)); err != nil {
		return nil, err
	}
	p, err := s.plan(ctx, s.nameAt(name, selection.At), selection)
	if err == nil {
		p.began = began
		warning.AddAll(ctx, flightrpc.ChangelogWarnings(p.Table, selection.Timestamp, selection.ToTimestamp))
	}
	return p, err
}

// PlanAll calls f with a read of each table that [Catalog.ListTables] returns.
func (s *Plans) PlanAll(ctx context.Context, database string, f func(*Plan) error) error {
	tables, err := s.listing.ListTables(ctx, flightrpc.ListTables{Database: database})
	if err != nil {
		return err
	}
	for _, name := range tables.Names {
		p, err := s.plan(ctx, name, flightrpc.Selection{})
		if err == nil {
			err = f(p)
		}
		if err != nil && !errors.Is(err, tablecatalog.ErrNotFound) {
			return err
		}
	}
	return nil
}

func (s *Plans) plan(ctx context.Context, name string, selection flightrpc.Selection) (*Plan, error) {
	before := s.meta.View()
	table, err := s.listing.describe(name)
	if err != nil {
		return nil, err
	}
	compiled, fixedFilter, err := s.filters.compile(ctx, selection, table.Schema())
	if err != nil {
		return nil, err
	}
	selection.Filter = fixedFilter
	keyed := len(table.Options.PrimaryKey) > 0
	ticket := flightrpc.Scan{
		Op: flightrpc.OpScan, Selection: selection, SchemaID: new(int16(len(table.Schemas) - 1)),
		Snapshot: keyed && !selection.Changes, MaxBytes: -1, Forward: true, Merge: true,
	}
	ticket.At = nil
	ticket.AtCommit = nil
	_, schema, err := checkScan(ticket, arrowcast.Positional(table.Schema()), keyed)
	if err != nil {
		return nil, err
	}
	p := &Plan{Table: table, Schema: schema, Rows: -1, snapshot: ticket.Snapshot, selection: selection, filter: compiled}
	p.loads = s.access.loadStateOf(before, meta.TableID(table.ID))
	p.buckets, p.counters = routing.NewPruner(table, compiled.predicateOrNil()).Prune(table.Buckets)
	if selection.AtCommit != nil {
		selection.At = s.fitOffsets(ctx, table, selection)
		if len(selection.At) == 0 && len(p.selection.At) > 0 && len(p.buckets) > 0 {
			warnOfNewerRows(ctx, table.Name)
		}
	}
	if len(selection.At) > 0 {
		if p.at, err = s.offsetsByBucket(table, selection); err != nil {
			return nil, err
		}
		p.keepBucketsAt()
	}
	if len(p.buckets) == 0 && len(table.Buckets) > 0 { // many clients cannot make a result of no endpoints
		p.at = nil
		p.buckets = table.Buckets[:1]
		ticket.Selection = flightrpc.Selection{Columns: selection.Columns, Changes: selection.Changes, Limit: new(int64(0))}
	}
	for _, placement := range p.buckets {
		ticket.Bucket = placement.Bucket
		if p.at != nil {
			endAt(&ticket, p.at[bucketID(ticket.Bucket)], selection.AtCommit)
		}
		p.Tickets = append(p.Tickets, ticket)
	}
	return p, nil
}
