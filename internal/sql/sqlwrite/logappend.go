package sqlwrite

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/rowscan"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	// appendedBytes is how much is read before it is written, which waits for the object store.
	appendedBytes = 8 << 20
	// The number of buckets that are written at once. A write to a primary-key bucket takes much memory.
	appendedLogs, appendedKeyedBuckets = 256, 16
	// turnRows is how many consecutive rows go to one bucket of a log without a bucket key. Unfinished loads depend on it.
	turnRows = 16384
)

// logAppend gives a table the rows of a log with one bucket, together with their offsets. A row always goes to the same bucket, and
// a bucket refuses offsets that it has. So it can be repeated, also beside an attempt that is still running.
type logAppend struct {
	service       *Service
	table, source *tablecatalog.Table
	converter     *arrowcast.Converter
	// staged says which rows of the log to append; see [Service.readLog].
	staged stagedRows
	// buckets is the number of buckets that take turns if the table has no bucket key. It must be the same in each attempt, although the table can get more.
	buckets int32
	// A load sets hasChanges if its rows have a [changeSchema], and lock to the name under which it has locked the table.
	hasChanges bool
	lock       string
	// admit, unless it is nil, returns when some rows may be stored.
	admit func(context.Context, arrow.RecordBatch) error
}

func (c logAppend) run(ctx context.Context) error {
	return c.service.readLog(ctx, c.source, c.staged, func(rows arrow.RecordBatch, first int64) error {
		values, changes := splitChanges(rows, c.hasChanges)
		return c.converter.Each(values, func(part arrow.RecordBatch) error {
			if c.hasChanges {
				part = withChanges(part, changes[:part.NumRows()])
				changes = changes[part.NumRows():]
			}
			first += part.NumRows()
			return c.write(ctx, part, first-part.NumRows())
		})
	})
}

// stagedRows is the range of offsets that one statement has in a staged table.
type stagedRows struct{ first, count int64 }

// readLog passes on the rows of a log with one bucket in large batches, with the offset of the first. If staged has any, it reads
// only those, with the log's first columns, and fails if they are not all there.
func (s *Service) readLog(ctx context.Context, log *tablecatalog.Table, staged stagedRows, take func(rows arrow.RecordBatch, first int64) error) error {
	var held []arrow.RecordBatch
	var first, size, count int64
	flush := func() error {
		if len(held) == 0 {
			return nil
		}
		rows := arrowbatch.Concatenate(held[0].Schema(), held)
		held, size = nil, 0
		count += rows.NumRows()
		return take(rows, first)
	}
	bucket := tableservice.WireBucket(meta.BucketID{Table: log.ID, Partition: meta.NoPartition})
	ticket := flightrpc.Scan{Op: flightrpc.OpScan, Bucket: bucket, SchemaID: new(log.Newest().ID), MaxBytes: -1, Merge: true}
	if staged.count > 0 {
		ticket.SchemaID = new(int16(0))
		ticket.Offset = &staged.first
		ticket.Limit = &staged.count
	}
	err := rowscan.Bucket(ctx, s.o.Tables, ticket, nil, func(rows arrow.RecordBatch, batch tableservice.Batch) (bool, error) {
		if rows.NumRows() == 0 {
			return true, nil
		}
		if len(held) == 0 {
			first = batch.Info.BaseOffset
		}
		held = append(held, rows)
		size += int64(kvtablet.BatchBytes(rows))
		if size < appendedBytes {
			return true, nil
		}
		return true, flush()
	})
	if err != nil {
		return err
	}
	if err := flush(); err != nil || count >= staged.count {
		return err
	}
	return tableservice.Errorf(tableservice.DataLoss, "table %q has only %d of its %d rows", log.Name, count, staged.count)
}

// write returns once rows with consecutive offsets are durable.
func (c logAppend) write(ctx context.Context, rows arrow.RecordBatch, first int64) error {
	if c.admit != nil {
		if err := c.admit(ctx, rows); err != nil {
			return err
		}
	}
	groups, err := c.route(rows, first)
	if err != nil {
		return err
	}
	writes, ctx := errgroup.WithContext(ctx)
	writes.SetLimit(appendedLogs)
	if c.table.Keyed() {
		writes.SetLimit(appendedKeyedBuckets)
	}
	for _, group := range groups {
		offsets := make([]int64, group.Rows.NumRows())
		for row := range offsets {
			offsets[row] = first + int64(positionOf(group, row))
		}
		writes.Go(func() error { return c.writeBucket(ctx, group.Target, group.Rows, offsets) })
	}
	return writes.Wait()
}

func positionOf(group routing.Group, row int) int32 {
	if group.Positions == nil {
		return int32(row)
	}
	return group.Positions[row]
}

// route chooses a row's bucket by its key, or else by its offset.
func (c logAppend) route(rows arrow.RecordBatch, first int64) ([]routing.Group, error) {
	options := c.table.Options
	if len(options.BucketKey) > 0 {
		return routing.New(options).Route(rows)
	}
	options.Buckets = 1
	partitions, err := routing.New(options).Route(rows)
	if err != nil || c.buckets == 1 {
		return partitions, err
	}
	var groups []routing.Group
	for _, partition := range partitions {
		byBucket := map[int32][]int32{}
		for row := range int(partition.Rows.NumRows()) {
			position := positionOf(partition, row)
			turn := int64(c.source.ID) + (first+int64(position))/turnRows
			bucket := int32(turn % int64(c.buckets))
			byBucket[bucket] = append(byBucket[bucket], position)
		}
		for bucket, positions := range byBucket {
			taken, err := takeRows(rows, positions)
			if err != nil {
				return nil, err
			}
			groups = append(groups, routing.Group{Partition: partition.Partition, Bucket: bucket, Rows: taken, Positions: positions})
		}
	}
	return groups, nil
}

// takeRows copies the rows at some rising positions, unless they are consecutive.
func takeRows(rows arrow.RecordBatch, positions []int32) (arrow.RecordBatch, error) {
	from, to := int64(positions[0]), int64(positions[len(positions)-1])+1
	if to-from == int64(len(positions)) {
		return rows.NewSlice(from, to), nil
	}
	return arrowcast.Take(rows, positions)
}

// writeBucket stores the rows that their bucket lacks. It halves those whose changes are too large for one batch.
func (c logAppend) writeBucket(ctx context.Context, to routing.Target, rows arrow.RecordBatch, offsets []int64) error {
	for len(offsets) > 0 {
		overlap, err := c.send(ctx, to, rows, offsets)
		var done int
		switch {
		case tableservice.KindOf(err) == tableservice.Invalid && len(offsets) > 1:
			done = len(offsets) / 2
			if err := c.writeBucket(ctx, to, rows.NewSlice(0, int64(done)), offsets[:done]); err != nil {
				return err
			}
		case err != nil || overlap == nil:
			return err
		default:
			done, _ = slices.BinarySearch(offsets, overlap.Ranges[0].Last+1)
		}
		rows = rows.NewSlice(int64(done), rows.NumRows())
		offsets = offsets[done:]
	}
	return nil
}

// send cuts rows into the batches that any writer would store. It returns what AppendSourced does.
func (c logAppend) send(ctx context.Context, to routing.Target, rows arrow.RecordBatch, offsets []int64) (*arrowbatch.Source, error) {
	rows, changes := splitChanges(rows, c.hasChanges)
	messages, err := routing.New(c.table.Options).Split(rows, rows.Schema())
	if err != nil {
		return nil, err
	}
	var batches []tableservice.SourcedBatch
	var from int64
	for _, m := range messages {
		end := from + m.Rows
		source := arrowbatch.Source{ID: tablecatalog.TableSource(c.source.ID), Ranges: []arrowbatch.SourceRange{{First: offsets[from], Last: offsets[end-1]}}}
		batch := tableservice.SourcedBatch{Rows: rows.NewSlice(from, end), Source: source, Verbatim: c.hasChanges, Lock: c.lock}
		if c.hasChanges {
			batch.Changes = changes[from:end]
		}
		batches = append(batches, batch)
		from = end
	}
	return c.service.o.Tables.Writes.AppendSourced(ctx, c.table, to, batches)
}
