package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// bucket is one of the old table.
type bucket struct {
	id        meta.BucketID
	stream    catalog.StreamID
	partition string
}

func bucketsOf(t *tablecatalog.Table) iter.Seq[bucket] {
	return func(yield func(bucket) bool) {
		for p := range t.Partitions() {
			for n, b := range p.Buckets() {
				if !yield(bucket{id: meta.BucketID{Table: t.ID, Partition: p.ID, Bucket: n}, stream: b.Stream, partition: p.Key}) {
					return
				}
			}
		}
	}
}

// compareBuckets does not use the ids of partitions, which differ in a rebuilt table.
func compareBuckets(a, b bucket) int {
	return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.id.Bucket, b.id.Bucket))
}

func (b bucket) String() string {
	if b.partition == "" {
		return fmt.Sprintf("bucket %d", b.id.Bucket)
	}
	return fmt.Sprintf("bucket %d of partition %s", b.id.Bucket, b.partition)
}

// ticket reads all of the bucket's log in the newest schema of a table.
func (b bucket) ticket(t *tablecatalog.Table) flightrpc.Scan {
	return flightrpc.Scan{
		Op: flightrpc.OpScan, Bucket: tableservice.WireBucket(b.id), SchemaID: new(t.Newest().ID), MaxBytes: -1, Forward: true, Merge: true,
	}
}

// rangeTicket reads the offsets from one up to another.
func (b bucket) rangeTicket(t *tablecatalog.Table, from, to int64) flightrpc.Scan {
	ticket := b.ticket(t)
	ticket.Offset = &from
	ticket.To = &to
	ticket.Pinned = true
	return ticket
}

// nameAt returns how to name the rows that were taken from some positions of others.
func nameAt(positions []int32, name func(int64) string) func(int64) string {
	return func(row int64) string { return name(int64(positions[row])) }
}

// nameRows returns how to name the rows that begin at an offset for a user: by key if the table has one.
func (b bucket) nameRows(t *tablecatalog.Table, rows arrow.RecordBatch, offset int64) func(row int64) string {
	return func(row int64) string {
		if t.Keyed() {
			return "the row with " + describeKey(rows, t.Options.PrimaryKey, row)
		}
		return b.nameOffset(offset + row)
	}
}

func (b bucket) nameOffset(offset int64) string {
	return fmt.Sprintf("the row at offset %d of %s", offset, b)
}

// visitor takes one batch of a scan, which may be empty. It may keep the rows.
type visitor func(rows arrow.RecordBatch, info protocol.Batch) error

// scan reads a bucket at whichever node leads it.
func (s *Service) scan(ctx context.Context, ticket flightrpc.Scan, visit visitor) error {
	return rowscan.Bucket(ctx, s.o.Tables, ticket, nil, func(rows arrow.RecordBatch, b tableservice.Batch) (bool, error) {
		return true, visit(rows, b.Info)
	})
}

// isGone reports whether an error says that retention has removed a bucket's partition.
func (s *Service) isGone(ctx context.Context, b bucket, err error) bool {
	if b.partition == "" || !isNotFound(err) || s.o.CatchUp(ctx) != nil {
		return false
	}
	_, exists := s.o.Meta.View().Bucket(b.id)
	return !exists
}

// scanSources reads the batches that a bucket's log still has in a range of offsets, with their sources and few columns. end may be nil.
// It leaves out those that a swap has moved to the table: like copies, they were observed then.
func (s *Service) scanSources(ctx context.Context, t *tablecatalog.Table, b bucket, from int64, end *int64, visit visitor) error {
	start, err := s.o.Tables.Buckets.LogStart(ctx, b.id)
	from = max(from, start, s.o.Meta.View().InheritedEnd(b.id))
	if err == nil && (end == nil || from < *end) {
		ticket := b.ticket(t)
		ticket.Selection = flightrpc.Selection{Offset: &from, To: end, Columns: t.Options.PrimaryKey}
		ticket.Merge = false
		ticket.MarkSource = true
		if !t.Keyed() {
			ticket.Columns = []string{t.Newest().Schema.Field(0).Name}
			// The rebuild that has replaced the table may have dropped that column. Its values are not used.
			ticket.WithDropped = t.Lifecycle.Phase == tablecatalog.Retired
		}
		err = s.scan(ctx, ticket, visit)
	}
	if s.isGone(ctx, b, err) {
		return nil
	}
	return err
}

// eachRange calls read for the buckets that have offsets between their starts and ends, for several at once. starts may be nil.
func eachRange(ctx context.Context, starts, ends map[bucket]int64, read func(ctx context.Context, b bucket, from, end int64) error) error {
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentBuckets)
	for b, end := range ends {
		if from := starts[b]; from < end {
			calls.Go(func() error { return read(ctx, b, from, end) })
		}
	}
	return calls.Wait()
}

// EachBatch visits the time and source of each batch in the logs of a table, one bucket after the other.
func (s *Service) EachBatch(ctx context.Context, t *tablecatalog.Table, visit func(protocol.Batch)) error {
	for b := range bucketsOf(t) {
		err := s.scanSources(ctx, t, b, 0, nil, func(_ arrow.RecordBatch, info protocol.Batch) error {
			visit(info)
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s of table %q: %w", b, t.Name, err)
		}
	}
	return nil
}

// eachRow passes the selected rows of a table to visit, each with the function that names them.
func (s *Service) eachRow(ctx context.Context, t *tablecatalog.Table, selection flightrpc.Selection, visit func(arrow.RecordBatch, func(int64) string) error) error {
	for b := range bucketsOf(t) {
		ticket := b.ticket(t)
		ticket.Snapshot = t.Keyed()
		ticket.Selection = selection
		err := s.scan(ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
			return visit(rows, b.nameRows(t, rows, info.BaseOffset))
		})
		if err != nil && !s.isGone(ctx, b, err) {
			return err
		}
	}
	return nil
}

func (s *Service) countRows(ctx context.Context, t *tablecatalog.Table) (int64, error) {
	counted, err := s.o.Tables.Plans.Count(ctx, t.Name, flightrpc.Selection{})
	return counted.Rows, err
}
