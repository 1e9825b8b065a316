package tableservice

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// idempotentWindow is how many batches a writer with an id may have in flight to a bucket.
const idempotentWindow = 5

// Writes opens a [Writer], [Draft] or [Router]. It owns what all writers of a node share: the memory of the rows that they hold
// back, and the count of the writes that a rebuild waits for.
type Writes struct {
	access            *Access
	nodes             *Nodes
	meta              *meta.Log
	catalog           *tablecatalog.Catalog
	tablets           *tablethost.Host
	hooks             *Hooks
	lake              Lake            // may be nil
	statistics        *logstats.Cache // may be nil
	newWriterID       func(context.Context) (int64, error)
	spaceError        func(bytes, later int64) error // may be nil
	admit             func(meta.TableID, int) error  // likewise
	disableAutoCreate bool
	gatheredBytes     atomic.Int64

	mu     sync.Mutex
	active map[meta.TableID]int
}

// WriterOptions configure [Writes.OpenWriter]. The functions may be nil. They are called from one goroutine, and must
// not block.
type WriterOptions struct {
	// Appended and Routed are called in order for each durable batch: the first for a bucket, the second for a table.
	Appended func(flightrpc.Appended)
	Routed   func(flightrpc.Routed)
	// Failed is called when a submitted batch has failed. Write, Flush and Close then return the cause.
	Failed func()
	// Table, unless it is 0, takes the place of the name in a write to a table. The writer then fails if that table is replaced.
	Table meta.TableID
	// Forwarder is the node that sends the batches for its client, or nil.
	Forwarder *int32
}

// Input is a validated batch to write. [Writer.Write] copies what it keeps, so the caller may then reuse the buffers of the rows.
type Input struct {
	Rows arrow.RecordBatch
	// Received has the compression to store it with, unless the table has its own.
	Received arrowbatch.Received
	flightrpc.PutBatch
	// Release, if set, is called before a write to one bucket waits for another node. The rows must stay valid.
	Release func()
	// More, if set, reports whether another batch has arrived. This one may then be held until the next Write, Flush or Close.
	More func() bool
}

// Writer converts batches to a table's schema and appends them to its buckets. It is not safe for concurrent use.
type Writer struct {
	writes         *Writes
	binding        binding
	command        flightrpc.Put
	options        WriterOptions
	table          *tablecatalog.Table
	router         *routing.Router
	acks           *acks
	only           *sink // of a write to one bucket
	sinks          map[routing.Target]*sink
	kept           []*tablethost.Bucket // held until the current batch is routed
	gathered       gathered
	bulk           bulkDetector
	caughtUpAt     time.Time
	sweptAt        time.Time    // when idle sinks were last closed
	unacknowledged atomic.Int32 // batches of a write to one bucket
	overlapped     bool         // a batch with a source was not stored
	release        func()       // of the latest batch; may be nil
	hasWarned      bool         // of numbers that the table compares as text

	// Of a write to a table: the batches in Writes.active, and those of them whose end is not queued in acks.
	active   atomic.Int32
	unqueued int32
	moved    bool // to the successor of the table that the input was made for
}

// CheckPut returns an error unless the fields of a command go together.
func CheckPut(c flightrpc.Put) error {
	switch {
	case c.Op != flightrpc.OpAppend && c.Op != flightrpc.OpAppendTable:
		return invalid("unknown op %q: DoPut takes %q or %q", c.Op, flightrpc.OpAppend, flightrpc.OpAppendTable)
	case c.Op == flightrpc.OpAppend && (c.Bucket == nil || c.Path != nil):
		return invalid("%s takes a bucket and no path", c.Op)
	case c.Op == flightrpc.OpAppendTable && (c.Bucket != nil || c.WriterID != nil):
		return invalid("%s takes no bucket and no writer_id", c.Op)
	case valueOr(c.WriterID, 0) < 0:
		return invalid("writer_id cannot be negative")
	}
	return nil
}

// OpenWriter authorizes a write of batches with a schema to a table, which it creates if needed, or to a bucket that
// this node leads or whose partition was dropped. ctx bounds only this call. The caller must close the writer.
func (s *Writes) OpenWriter(ctx context.Context, command flightrpc.Put, schema *arrow.Schema, options WriterOptions) (_ *Writer, err error) {
	if err := CheckPut(command); err != nil {
		return nil, err
	}
	w := &Writer{writes: s, command: command, options: options, sinks: map[routing.Target]*sink{}}
	if w.table, err = w.findTable(ctx, schema); err != nil {
		return nil, err
	}
	if err := w.matchColumns(ctx, schema); err != nil {
		return nil, err
	}
	w.router = routing.New(w.table.Options)
	if command.Op == flightrpc.OpAppend {
		local, err := s.openBucket(ctx, *command.Bucket)
		if err == nil {
			local.Release()
		} else if !s.access.dropped(*command.Bucket) {
			return nil, err
		}
		w.only = &sink{writer: w, bucket: *command.Bucket, local: local}
	}
	if command.Delete {
		s.access.AuditDelete(ctx, w.table.Name)
	}
	if command.WriterID != nil {
		w.bulk.maxLingering = idempotentWindow / 2 // so that the writer can go on while an object is stored
	}
	w.acks = startAcks(options.Failed)
	return w, nil
}

// Write submits a batch without waiting until it is durable. ctx must last until Close: the wait and the streams to other
// nodes run under it. After an error the writer must be closed.
func (w *Writer) Write(ctx context.Context, batch Input) error {
	w.release = batch.Release
	bytes := kvtablet.BatchBytes(batch.Rows)
	if err := w.admit(ctx, bytes, batch.PutBatch); err != nil {
		return err
	}
	if w.only == nil {
		if err := w.begin(ctx, batch); err != nil {
			return err
		}
	}
	if err := w.followSchema(); err != nil {
		return err
	}
	if !w.hasWarned && batch.Source == "" {
		warnings := textnumbers.InWrite(w.table.Options, w.table.Newest().Schema, batch.Rows)
		w.hasWarned = len(warnings) > 0
		warning.AddAll(ctx, warnings)
	}
	w.bulk.arrived(int64(bytes), time.Now())
	if w.only != nil {
		return w.appendBatch(ctx, batch)
	}
	if err := w.route(ctx, batch); err != nil {
		return err
	}
	return w.endWhenDurable()
}

// admit fails while the disk has no room for a batch, or its table takes no such writes.
func (w *Writer) admit(ctx context.Context, bytes int, info flightrpc.PutBatch) error {
	if err := w.admitBytes(bytes); err != nil || info.Source != "" {
		return err
	}
	if err := w.checkNotStaged(ctx); err != nil {
		return err
	}
	return checkNoView(w.writes.catalog, w.table)
}

func (w *Writer) admitBytes(bytes int) error {
	if err := w.writes.checkSpace(int64(bytes), 0); err != nil {
		return err
	}
	if admit := w.writes.admit; admit != nil {
		if err := admit(w.table.ID, bytes); err != nil {
			return Errorf(Exhausted, "%v", err)
		}
	}
	return nil
}

// ChecksSpace reports whether [Writes.CheckSpace] can fail.
func (s *Writes) ChecksSpace() bool { return s.spaceError != nil }

// CheckSpace fails if the store shares a disk whose reserve would not stay free after some more bytes.
func (s *Writes) CheckSpace(bytes int64) error { return s.checkSpace(0, bytes) }

func (s *Writes) checkSpace(bytes, later int64) error {
	if s.spaceError == nil {
		return nil
	}
	err := s.spaceError(bytes, later)
	for _, free := range s.hooks.FreeSpace.All() {
		if err != nil && free(s.nodes.life) {
			err = s.spaceError(bytes, later)
		}
	}
	if err != nil {
		return Errorf(Exhausted, "%v", err)
	}
	return nil
}

// EndOfInput says that the client sends nothing more and waits for its batches, which are then stored sooner at the cost of
// more PUTs. Only Flush and Close may follow.
func (w *Writer) EndOfInput() {
	if w.only != nil {
		w.only.expedite()
	}
	for _, s := range w.sinks {
		s.expedite()
		if remote, ok := s.remote.(interface{ EndOfInput() }); ok {
			remote.EndOfInput()
		}
	}
}

// Flush waits until the batches written so far are durable.
func (w *Writer) Flush() error {
	if err := w.routeGathered(); err != nil {
		return err
	}
	if err := w.endWhenDurable(); err != nil {
		return err
	}
	return w.acks.drain()
}

// Close waits for the submitted batches and returns the first failure among them. Call it once.
func (w *Writer) Close() error {
	err := w.routeGathered()
	err = cmp.Or(w.acks.finish(), err)
	w.writes.addActive(w.table.ID, -int(w.active.Load()))
	for _, sink := range w.sinks {
		sink.close(err == nil)
	}
	return err
}

func (w *Writer) findTable(ctx context.Context, schema *arrow.Schema) (*tablecatalog.Table, error) {
	c := w.command
	if c.Op == flightrpc.OpAppend {
		return w.writes.access.tableOf(ctx, c.Op, *c.Bucket)
	}
	if w.options.Table != 0 {
		return w.writes.access.tableByID(ctx, c.Op, uint64(w.options.Table))
	}
	name, err := NameOf(c.Path)
	if err != nil {
		return nil, err
	}
	t, err := w.writes.access.table(ctx, c.Op, name)
	if !errors.Is(err, tablecatalog.ErrNotFound) || !w.writes.autoCreates(c) {
		return t, err
	}
	if err := w.writes.access.authorize(ctx, flightrpc.ActionCreateTable, name); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	if t, err = w.writes.catalog.Create(ctx, name, schema, protocol.Options{}); errors.Is(err, tablecatalog.ErrExists) {
		return w.writes.catalog.Table(name)
	}
	return t, err
}

// autoCreates reports whether a write to a missing table creates it.
func (s *Writes) autoCreates(c flightrpc.Put) bool {
	return !s.disableAutoCreate && c.SchemaID == nil && !c.Delete
}

// compression says how to store the rows of a batch.
type compression struct {
	// codec is for rows that go to another node or keep their received bytes, and anew for those that are compressed here to be stored.
	codec, anew arrowbatch.Codec
	received    arrowbatch.Received
	// peersTakePlanes lets other nodes be sent rows as they are to be stored.
	peersTakePlanes bool
}

func (c compression) forPeer(m arrowbatch.Message, schema *arrow.Schema) (arrowbatch.Message, error) {
	if c.peersTakePlanes {
		return c.forLog(m, schema)
	}
	return c.received.Compress(m, schema, c.codec)
}

func (c compression) forLog(m arrowbatch.Message, schema *arrow.Schema) (arrowbatch.Message, error) {
	if c.received.Spares(m) {
		return c.received.Compress(m, schema, c.codec)
	}
	return m.Compress(schema, c.anew)
}

func (w *Writer) compressionOf(batch Input) compression {
	sent, takesPlanes := batch.Received.Codec, w.table.Options.BytePlanes
	if sent == arrowbatch.Packed || (sent == arrowbatch.Planes && !takesPlanes) {
		sent = arrowbatch.Zstd
	}
	c := compression{codec: sent, anew: sent, received: batch.Received, peersTakePlanes: takesPlanes}
	usesZstd := sent == arrowbatch.Zstd || sent == arrowbatch.Planes
	chosen, err := arrowbatch.ParseCodec(w.table.Options.Compression)
	switch {
	case err == nil && w.table.Options.Compression != "":
		c.codec, c.anew = chosen, chosen
	case (batch.Source != "" || usesZstd) && isMostlyNull(batch.Rows):
		c.codec, c.anew = arrowbatch.Zstd, arrowbatch.Zstd // with our own codecs, readers would be sent all those nulls
	case usesZstd:
		c.anew = w.table.DefaultCodec(w.writes.meta.View())
	}
	return c
}

// isMostlyNull is like [arrowbatch.Message.IsMostlyNull]. Jobs otherwise leave compression to the tablet, so that all those nulls
// would be sent to other nodes too.
func isMostlyNull(rows arrow.RecordBatch) bool {
	cells, values := 0, 0
	var count func(arrow.Array)
	count = func(column arrow.Array) {
		cells += column.Len()
		values += column.Len() - column.NullN()
		if fields, isStruct := column.(*array.Struct); isStruct {
			for i := range fields.NumField() {
				count(fields.Field(i))
			}
		}
	}
	for _, column := range rows.Columns() {
		count(column)
	}
	return arrowbatch.AreMostlyNull(rows.NumRows(), int64(cells), int64(values))
}

// appendBatch handles a batch for one bucket.
func (w *Writer) appendBatch(ctx context.Context, batch Input) error {
	info := batch.PutBatch
	if err := w.checkSource(ctx, info); err != nil {
		return err
	}
	if err := w.checkSequence(info); err != nil {
		return err
	}
	switch {
	case batch.Rows.NumRows() == 0:
		return invalid("the batch has no rows")
	case info.Omitted != nil && (!w.table.Keyed() || w.command.SchemaID == nil ||
		int64(len(info.Omitted)) != batch.Rows.NumRows()*int64(flightrpc.OmittedBytes(len(w.binding.columns.Fields)))):
		return invalid("omitted needs a primary key and schema_id, and has a bit for each column, in whole bytes for each row")
	case info.Changes == nil:
	case int64(len(info.Changes)) != batch.Rows.NumRows() || slices.Max(info.Changes) > arrowbatch.Delete || w.command.Delete:
		return invalid("changes has one change type from 0 to 4 for each row, and does not go with delete")
	case !w.table.Keyed() && slices.Max(info.Changes) != arrowbatch.Append:
		return invalid("table %q has no primary key, so it takes only appends", w.table.Name)
	}
	if err := w.checkForwarder(info); err != nil {
		return err
	}
	rows, err := w.binding.converter.Convert(batch.Rows)
	if err != nil {
		return err
	}
	if err := w.checkReadable(rows, info.Sequence); err != nil {
		return err
	}
	if err := w.checkLakeRows(rows); err != nil {
		return err
	}
	durable, err := w.submitToBucket(ctx, rows, batch)
	if err != nil {
		return err
	}
	return w.acknowledge(durable)
}

func (w *Writer) checkSequence(info flightrpc.PutBatch) error {
	if (w.command.WriterID == nil) != (info.Sequence == nil) || valueOr(info.Sequence, 0) < 0 {
		return invalid("writer_id and a batch_sequence that is not negative go together")
	}
	return nil
}

// acknowledge reports a submitted batch for one bucket once it is durable.
func (w *Writer) acknowledge(durable durable) error {
	unacknowledged := w.unacknowledged.Add(1)
	if w.command.WriterID != nil && unacknowledged >= idempotentWindow {
		w.only.expedite()
	}
	return w.acks.add(func() error {
		result, err := durable()
		w.unacknowledged.Add(-1)
		if err == nil && w.options.Appended != nil {
			w.options.Appended(result)
		}
		return err
	})
}

// checkForwarder refuses a fenced node's batch if nothing else orders it. That node may have held it while it was frozen, and its client
// may since have written later rows through another.
func (w *Writer) checkForwarder(info flightrpc.PutBatch) error {
	if w.options.Forwarder == nil || info.Sequence != nil || isForNodes(info) {
		return nil
	}
	if b, isKnown := w.writes.meta.View().Broker(*w.options.Forwarder); isKnown && b.State == meta.BrokerFenced {
		return Errorf(Unavailable, "node %d is fenced; send the rows through another node", b.ID)
	}
	return nil
}

// checkRouting refuses rows that lookups and readers would expect in another bucket.
func (w *Writer) checkRouting(rows arrow.RecordBatch, b protocol.Bucket) error {
	groups, err := w.router.Route(rows)
	for _, g := range groups {
		if partition, _ := w.table.FindPartition(g.Partition); partition != bucketID(b).Partition || (len(w.table.Options.BucketKey) > 0 && g.Bucket != b.Bucket) {
			return errMisrouted(b, g.Target)
		}
	}
	return err
}

func errMisrouted(b protocol.Bucket, found routing.Target) error {
	return invalid("the batch for bucket %s has rows of bucket %d of partition %q", b, found.Bucket, found.Partition)
}

// route handles a batch for the table.
func (w *Writer) route(ctx context.Context, batch Input) error {
	if batch.Sequence != nil || batch.Changes != nil || batch.Omitted != nil || isForNodes(batch.PutBatch) {
		return invalid("batch_sequence, changes, omitted and source need the op %q", flightrpc.OpAppend)
	}
	result := &flightrpc.Routed{Buckets: []protocol.RoutedRows{}}
	err := w.binding.converter.Each(batch.Rows, func(rows arrow.RecordBatch) error {
		return w.accept(ctx, routedPart{rows: rows, compression: w.compressionOf(batch), result: result}, batch.More)
	})
	if err != nil {
		return err
	}
	return w.endBatch(result)
}

func (w *Writer) inExistingPartitions(ctx context.Context, groups []routing.Group) ([]routing.Group, error) {
	table, err := w.writes.access.tableFor(ctx, w.table.ID, groups)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(groups, lacksPartition(table)), nil
}

func (w *Writer) routeGroup(ctx context.Context, group routing.Group, c compression, from origins) error {
	messages, err := splitRouted(w.router, group.Rows, w.table.Newest().Schema)
	if err != nil {
		return err
	}
	positions := group.Positions
	for _, m := range messages {
		to, durable, err := w.submitTo(ctx, group.Target, func(to *sink) (durable, error) { return to.submitMessage(ctx, m, c) })
		if err != nil {
			return err
		}
		w.keepOpen(to)
		rows, rest := m.Rows, positions
		positions = positions[min(int(rows), len(positions)):]
		err = w.acks.add(func() error {
			a, err := durable()
			from.add(protocol.RoutedRows{Bucket: valueOr(a.Bucket, to.bucket), Rows: rows, FirstOffset: a.FirstOffset, LastOffset: a.LastOffset}, rest)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// InitWriter allocates the id of an idempotent writer.
func (s *Writes) InitWriter(ctx context.Context) (w flightrpc.Writer, err error) {
	if err = s.access.authorize(ctx, flightrpc.ActionInitWriter, ""); err == nil {
		w.ID, err = s.newWriterID(ctx)
		w.MayPack = tablecatalog.HasPackedColumns(s.meta.View())
	}
	return w, err
}
