package capture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/tablejob"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	// concurrentWrites is high, because each mostly waits for the object store.
	concurrentWrites = 256
	batchRows        = 8192
	lookupKeys       = 4096
)

// target is one version of a table, as a session writes it. Only one round at a time may use its positions.
type target struct {
	*layout
	tables  *tableservice.Service
	catalog *tablecatalog.Catalog
	table   *tablecatalog.Table
	log     *slog.Logger
	source  uint64
	lease   int64
	// positions has that of the last change in each bucket, or -1. It is nil until they are read.
	positions []int64
}

// refusal is an error of one table, which must not hold up the others.
type refusal struct {
	error
	// number is nil, or a decimal of a deleted row that the column's new type does not hold.
	number *misfit
}

// concurrently calls f for the numbers below n, and returns the first error.
func concurrently(log *slog.Logger, n int, f func(i int) error) error {
	if n == 1 {
		return supervisor.Guard(log, func() error { return f(0) })
	}
	var group errgroup.Group
	group.SetLimit(concurrentWrites)
	for i := range n {
		group.Go(func() error { return supervisor.Guard(log, func() error { return f(i) }) })
	}
	return group.Wait()
}

// readPositions returns those of the buckets that have one. Afterwards the buckets refuse earlier sessions, and reads show all
// that those have written.
func (t *target) readPositions(ctx context.Context) ([]arrowbatch.SourceRange, error) {
	stored := make([]arrowbatch.SourceRange, t.table.Buckets)
	err := concurrently(t.log, len(stored), func(bucket int) error {
		barrier := tablejob.Barrier(t.schema)
		barrier.Source = t.sourceOf(arrowbatch.SourceRange{Last: -1})
		overlap, err := t.tables.Writes.AppendSourced(ctx, t.table, routing.Target{Bucket: int32(bucket)}, []tableservice.SourcedBatch{barrier})
		stored[bucket].Last = -1
		if overlap != nil {
			stored[bucket] = overlap.Ranges[0]
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("table %q: %w", t.table.Name, err)
	}
	t.positions = make([]int64, len(stored))
	for bucket, r := range stored {
		t.positions[bucket] = r.Last
	}
	return stored, nil
}

func (t *target) sourceOf(r arrowbatch.SourceRange) arrowbatch.Source {
	return arrowbatch.Source{ID: t.source, Ranges: []arrowbatch.SourceRange{r, logtablet.Lease(t.lease)}}
}

// bucketsOf returns the bucket of each change.
func (t *target) bucketsOf(changes []change) ([]int32, error) {
	buckets := make([]int32, len(changes))
	if t.table.Buckets == 1 {
		return buckets, nil
	}
	keys := make([][]byte, len(changes))
	for i := range changes {
		keys[i] = []byte(t.keyOf(changes[i].row))
	}
	groups, err := routing.New(t.table.Options).Route(rowcodec.Decode(t.keySchema, keys))
	for _, g := range groups {
		for _, at := range g.Positions {
			buckets[at] = g.Bucket
		}
	}
	return buckets, err
}

// store appends changes to their buckets, and returns when they are durable.
func (t *target) store(ctx context.Context, changes []change) error {
	if t.table.Buckets == 1 {
		return t.storeIn(ctx, 0, changes)
	}
	buckets, err := t.bucketsOf(changes)
	if err != nil {
		return err
	}
	grouped := make([][]change, t.table.Buckets)
	for i, bucket := range buckets {
		grouped[bucket] = append(grouped[bucket], changes[i])
	}
	return concurrently(t.log, len(grouped), func(bucket int) error { return t.storeIn(ctx, int32(bucket), grouped[bucket]) })
}

// storeIn leaves out the changes that the bucket has. A row that it refuses is found by halving.
func (t *target) storeIn(ctx context.Context, bucket int32, changes []change) error {
	for len(changes) > 0 {
		if changes[0].position <= t.positions[bucket] {
			changes = changes[1:]
			continue
		}
		overlap, err := t.tables.Writes.AppendSourced(ctx, t.table, routing.Target{Bucket: bucket}, t.batches(changes))
		switch {
		case err == nil && overlap != nil: // the call has repeated a batch at a new leader
			t.positions[bucket] = overlap.Ranges[0].Last
		case err == nil:
			if last := changes[len(changes)-1]; !last.isRepeatable {
				t.positions[bucket] = last.position
			}
			return nil
		case tableservice.KindOf(err) != tableservice.Invalid:
			return fmt.Errorf("bucket %d of table %q: %w", bucket, t.table.Name, err)
		case len(changes) == 1:
			key := t.describeKey(t.keyTexts(t.keyOf(changes[0].row)))
			return refusal{error: fmt.Errorf("the table refuses the row %s: %s; change the row, or leave its large columns out with --exclude", key, tableservice.Message(err))}
		default:
			if err := t.storeIn(ctx, bucket, changes[:len(changes)/2]); err != nil {
				return err
			}
			changes = changes[len(changes)/2:]
		}
	}
	return nil
}

func (t *target) batches(changes []change) (batches []tableservice.SourcedBatch) {
	for len(changes) > 0 {
		n, size := 1, len(changes[0].row)
		for n < min(len(changes), batchRows) && size+len(changes[n].row) <= routing.BatchBytes {
			size += len(changes[n].row)
			n++
		}
		if n < len(changes) && changes[n].undoes {
			n++
		}
		batches = append(batches, t.batch(changes[:n]))
		changes = changes[n:]
	}
	return batches
}

func (t *target) batch(changes []change) tableservice.SourcedBatch {
	last := changes[len(changes)-1]
	positions := arrowbatch.SourceRange{First: changes[0].position, Last: last.position, Sum: last.sum}
	if last.isRepeatable {
		positions.Last = -1
	}
	b := tableservice.SourcedBatch{Changes: make([]byte, len(changes)), Source: t.sourceOf(positions)}
	rows := make([][]byte, len(changes))
	width := flightrpc.OmittedBytes(len(t.columns))
	for i := range changes {
		c := &changes[i]
		rows[i] = c.row
		b.Changes[i] = arrowbatch.Insert
		if c.isDelete && t.deletedAt < 0 {
			b.Changes[i] = arrowbatch.Delete
		}
		if c.omitted == nil {
			continue
		}
		if b.Omitted == nil {
			b.Omitted = make([]byte, width*len(changes))
		}
		copy(b.Omitted[i*width:], c.omitted)
	}
	b.Rows = rowcodec.Decode(t.schema, rows)
	return b
}

// lookUp visits the rows of some keys that are stored and not deleted. visit must not keep the row.
func (t *target) lookUp(ctx context.Context, keys []string, visit func(key string, row []byte)) error {
	return t.lookUpAll(ctx, keys, func(key string, row []byte, isDeleted bool) {
		if !isDeleted {
			visit(key, row)
		}
	})
}

// lookUpAll also visits the rows that a soft delete has kept.
func (t *target) lookUpAll(ctx context.Context, keys []string, visit func(key string, row []byte, isDeleted bool)) error {
	now, err := t.catalog.ByID(t.table.ID) // a swap gives a staged table another name
	if err != nil {
		return err
	}
	lookup, err := t.tables.Lookups.OpenLookup(ctx, flightrpc.Lookup{Op: flightrpc.OpLookup, Path: []string{now.Name}})
	if err != nil {
		return err
	}
	if !lookup.Schema().Equal(t.schema) {
		return tableservice.Errorf(tableservice.Aborted, "table %q was altered at the same time", t.table.Name)
	}
	if err := lookup.MatchKeys(t.keySchema); err != nil {
		return err
	}
	const maxResultBytes = 16 << 20
	for step := lookupKeys; len(keys) > 0; {
		cells := make([][]byte, min(step, len(keys)))
		for i := range cells {
			cells[i] = []byte(keys[i])
		}
		maxBytes := maxResultBytes
		if step == 1 {
			maxBytes = 0
		}
		call, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
		found, err := lookup.Find(call, rowcodec.Decode(t.keySchema, cells), maxBytes)
		cancel()
		isTooLarge := errors.Is(err, kvtablet.ErrResultTooLarge) || tableservice.KindOf(err) == tableservice.Invalid
		if isTooLarge && step > 1 {
			step /= 4
			continue
		}
		if err != nil {
			return fmt.Errorf("table %q: %w", t.table.Name, err)
		}
		eachRow(found.Rows, func(position int, row []byte) {
			visit(t.keyOf(row), row, t.deletedAt >= 0 && found.Rows.Column(t.deletedAt).IsValid(position))
		})
		if found.Release != nil {
			found.Release()
		}
		keys = keys[len(cells):]
	}
	return nil
}

// scanKeys visits the keys of a bucket's rows that are not deleted, as of its start.
func (t *target) scanKeys(ctx context.Context, bucket int32, visit func(keys []string) error) error {
	var ticket flightrpc.Scan
	ticket.Columns = t.table.Options.PrimaryKey
	if t.deletedAt >= 0 {
		ticket.Filter = softdelete.NotDeleted
	}
	return scanRows(ctx, t.tables, t.table, bucket, ticket, visit)
}
