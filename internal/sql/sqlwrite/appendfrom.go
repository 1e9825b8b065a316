package sqlwrite

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/rowscan"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// appendedBytes is how much is read before it is written, which waits for the object store.
	appendedBytes = 8 << 20
	// appendedBuckets is how many buckets are written at once.
	appendedBuckets = 16
)

// tableAppend is ALTER TABLE … APPEND FROM, which gives a table the rows of a log that it has not got yet.
//
// A row always goes to the same bucket, together with its offset in the log, and a bucket refuses offsets that it has. So the statement
// can be repeated, also beside an attempt that is still running. Once the log is dropped, buckets refuse all its rows.
type tableAppend struct {
	table, source tableName
	ifExists      bool
}

// parseAppend returns nil for any other statement.
func parseAppend(p parser) *Direct {
	var a tableAppend
	p.expect("alter", "table")
	a.ifExists = p.take("if", "exists")
	a.table = p.tableName()
	if p.err != nil || !p.take("append", "from") {
		return nil
	}
	a.source = p.tableName()
	p.end()
	return &Direct{Command: "ALTER TABLE", definition: a, movesRows: true, err: p.err}
}

func (a tableAppend) run(ctx context.Context, s *Service, session Session) error {
	if err := s.o.Catalog.CheckTableSources(); err != nil {
		return err
	}
	// A rebuild that begins after the table was found makes a table that is newer than the source, which check refuses next time.
	source, sourceErr := s.find(ctx, session, a.source)
	t, err := s.find(ctx, session, a.table)
	switch {
	case a.ifExists && isMissing(err):
		session.skip("relation %.100q does not exist", a.table.table().text)
		return nil
	case err != nil:
		return err
	case sourceErr != nil:
		return sourceErr
	}
	if err := s.checkAppend(ctx, t, source); err != nil {
		return err
	}
	if err := arrowcast.CheckDefaults(source.Newest().Schema, t.Newest().Schema); err != nil {
		return err
	}
	converter, err := arrowcast.ByName(source.Newest().Schema, t.Newest().Schema)
	if err != nil {
		return err
	}
	c := logAppend{tables: s.o.Tables, table: t, source: source, converter: converter, admit: session.Admit}
	if err := c.run(ctx); err != nil {
		return failure(err, "Some rows may be stored; repeating the statement stores only the others", true)
	}
	return nil
}

func (s *Service) checkAppend(ctx context.Context, t, source *tablecatalog.Table) error {
	if err := s.authorize(ctx, t.Name, auth.Write); err != nil {
		return err
	}
	if err := s.authorize(ctx, source.Name, auth.Read); err != nil {
		return err
	}
	if err := s.checkWritable(t); err != nil {
		return err
	}
	options := source.Options
	switch {
	case source.Keyed() || source.Buckets > 1 || len(options.PartitionBy) > 0 || options.Lake:
		return invalid("APPEND FROM reads only a log table with one bucket and no partitions or lake; copy %q with CREATE TABLE AS first", source.Name)
	case s.o.Tables.Feeds.IsFed(t): // whose rebuild would not notice these rows
		return invalid("an ingestion fills table %q; use INSERT", t.Name)
	case t.Lifecycle.Phase.IsRebuilding():
		return tableservice.Errorf(tableservice.Precondition, "table %q is being rebuilt; wait for that, or cancel it", t.Name)
	case source.Lifecycle.StagedMs > 0: // its rows had other offsets, under another id
		return invalid("table %q was rebuilt, so it is unknown which of its rows %q has", source.Name, t.Name)
	case t.ID == source.ID:
		return invalid("table %q cannot be appended to itself; use INSERT with a query", t.Name)
	case t.ID > source.ID: // a copy has the rows without their offsets
		return invalid("table %q was created or rebuilt after %q, so it is unknown which of those rows it has", t.Name, source.Name)
	}
	return nil
}

// logAppend copies the rows of one statement.
type logAppend struct {
	tables        *tableservice.Service
	table, source *tablecatalog.Table
	converter     *arrowcast.Converter
	admit         func(context.Context, arrow.RecordBatch) error
}

func (c logAppend) run(ctx context.Context) error {
	var held []arrow.RecordBatch
	var first, size int64
	flush := func() error {
		if len(held) == 0 {
			return nil
		}
		rows := arrowbatch.Concatenate(held[0].Schema(), held)
		held, size = nil, 0
		return c.converter.Each(rows, func(part arrow.RecordBatch) error {
			first += part.NumRows()
			return c.write(ctx, part, first-part.NumRows())
		})
	}
	bucket := tableservice.WireBucket(meta.BucketID{Table: c.source.ID, Partition: meta.NoPartition})
	ticket := protocol.Scan{Op: protocol.OpScan, Bucket: bucket, SchemaID: new(c.source.Newest().ID), MaxBytes: -1, Merge: true}
	err := rowscan.Bucket(ctx, c.tables, ticket, nil, func(rows arrow.RecordBatch, batch tableservice.Batch) (bool, error) {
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
	if err := flush(); err != nil {
		return err
	}
	// The source may be dropped next. Or it stays, and must then not give the same offsets to other rows.
	return c.tables.Buckets.EnsureInDataStore(ctx, c.table.ID, c.source.ID)
}

// write returns once rows with consecutive offsets are durable.
func (c logAppend) write(ctx context.Context, rows arrow.RecordBatch, first int64) error {
	if err := c.admit(ctx, rows); err != nil {
		return err
	}
	options := c.table.Options
	if len(options.BucketKey) == 0 { // the buckets would take turns, and their number can grow
		options.Buckets = 1
	}
	groups, err := routing.New(options).Route(rows)
	if err != nil {
		return err
	}
	writes, ctx := errgroup.WithContext(ctx)
	writes.SetLimit(appendedBuckets)
	for _, group := range groups {
		offsets := make([]int64, group.Rows.NumRows())
		for row := range offsets {
			offsets[row] = first + int64(row)
			if group.Positions != nil {
				offsets[row] = first + int64(group.Positions[row])
			}
		}
		writes.Go(func() error { return c.writeBucket(ctx, group.Target, group.Rows, offsets) })
	}
	return writes.Wait()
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

// send cuts rows into the batches that any writer would store. Its result is that of AppendSourced.
func (c logAppend) send(ctx context.Context, to routing.Target, rows arrow.RecordBatch, offsets []int64) (*arrowbatch.Source, error) {
	messages, err := routing.New(c.table.Options).Split(rows, rows.Schema())
	if err != nil {
		return nil, err
	}
	var batches []tableservice.SourcedBatch
	var from int64
	for _, m := range messages {
		end := from + m.Rows
		source := arrowbatch.Source{ID: tablecatalog.TableSource(c.source.ID), Ranges: []arrowbatch.SourceRange{{First: offsets[from], Last: offsets[end-1]}}}
		batches = append(batches, tableservice.SourcedBatch{Rows: rows.NewSlice(from, end), Source: source})
		from = end
	}
	return c.tables.Writes.AppendSourced(ctx, c.table, to, batches)
}
