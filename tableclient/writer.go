package tableclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	maxInFlight      = 5 // batches per bucket: as many as the server recognises in a retry
	maxInFlightBytes = 64 << 20
	maxStreams       = 512
	epochShift       = 48 // a writer id has its epoch above this bit
	// streamIdleTime is how long a stream must be unused to be ended when another is needed. Otherwise a writer that runs for months
	// would keep those of finished partitions, which also take memory on the server.
	streamIdleTime = 5 * time.Minute
)

var errWriterClosed = errors.New("the writer is closed")

// WriterOptions configure [Client.NewWriter].
type WriterOptions struct {
	// Compression is "none", "lz4" or "zstd". It defaults to the table's, and if that has none set, to packed columns for batches of
	// 4 KiB or more, or to byte planes if the table has that option. Servers before 0.12.0 get zstd instead of packed columns.
	// A table's own setting decides how rows are stored.
	Compression string
	// Delete removes the written keys from a primary-key table. Keys of a partition that does not exist count as
	// acknowledged, without a call of OnAck, unless the table has versioned deletes.
	Delete bool
	// Gather lets Write hold up to 128 MiB of rows back, until later ones or Flush, so that rows which spread over many
	// buckets are stored in large batches. It suits bulk loads.
	Gather bool
	// RetryTimeout defaults to [DefaultRetryTimeout].
	RetryTimeout time.Duration
	// OnAck, if set, is called from Write, Flush or Close for each durable batch, in order within a bucket.
	OnAck func(protocol.RoutedRows)
}

// Writer appends rows to a log table, or upserts them into a primary-key table. Each row is stored once, in order
// within its bucket, also across restarts and leader changes. Only Acknowledged is safe for concurrent use.
type Writer struct {
	client  *Client
	ctx     context.Context
	options WriterOptions
	table   *protocol.Table
	id      int64
	codec   arrowbatch.Codec
	router  *routing.Router

	input     *arrow.Schema
	converter *arrowcast.Converter
	buckets   map[routing.Target]*bucketWriter
	gathered  gathered
	streams   int
	sweptAt   time.Time // when idle streams were last ended
	bytes     int       // in flight
	rows      atomic.Int64
	err       error
	hasWarned bool
	isPartial bool // buckets may lack partitions that are older than the writer

	// replaced is set from when the writer learns that a rebuild has replaced its table until it has moved to the new one.
	replaced bool
	// renames is nil before the first move. It leads from the names of the first table to those of the present one.
	renames routing.Renames
}

// bucketWriter keeps a bucket's batches until they are acknowledged.
type bucketWriter struct {
	target   routing.Target
	bucket   protocol.Bucket
	stream   *flightrpc.PutStream
	inFlight []sentBatch
	sent     int   // how many of inFlight the stream has been sent
	sequence int32 // of inFlight[0]
	epoch    int64
	isUsed   bool // since Writer.sweptAt
	// abandoned is set if the server may still read batches of this epoch from a broken stream.
	abandoned bool
	// delivered is how many of inFlight the stream has taken before it ended. An idle stream can end long before its next batch.
	delivered int
	// uncertain is how many of inFlight the bucket may have stored without an answer.
	uncertain int
	// refused means that inFlight is for the table that has replaced the bucket's own.
	refused bool
	// failure is an error that came while another bucket was awaited. The next attempt returns it.
	failure error
}

type sentBatch struct {
	frame  *flightrpc.Frame // without its sequence number
	rows   int64
	info   flightrpc.PutBatch // likewise
	schema *arrow.Schema
}

// NewWriter returns a writer for an existing table, in its current schema. ctx bounds the writer's whole life.
func (c *Client) NewWriter(ctx context.Context, name string, options WriterOptions) (*Writer, error) {
	described, err := c.describeBriefly(ctx, name)
	if err != nil {
		return nil, err
	}
	if options.Delete {
		flightrpc.Report(ctx, described.DeleteWarnings)
	}
	table := described.Table
	codec, err := arrowbatch.ParseCodec(cmp.Or(options.Compression, table.Options.Compression, "zstd"))
	switch {
	case err != nil:
		return nil, invalid(err.Error())
	case table.ID == 0:
		return nil, invalid(table.Name + " is a topic: write to it with a Kafka producer")
	case options.Delete && len(table.Options.PrimaryKey) == 0:
		return nil, invalid("table " + table.Name + " has no primary key")
	}
	var writer flightrpc.Writer
	offering := metadata.AppendToOutgoingContext(ctx, flightrpc.AcceptCompressionHeader, "packed")
	if _, err := c.action(offering, flightrpc.ActionInitWriter, struct{}{}, &writer); err != nil {
		return nil, err
	}
	switch {
	case options.Compression != "" || table.Options.Compression != "":
	case table.Options.BytePlanes:
		codec = arrowbatch.Planes
	case writer.MayPack:
		codec = arrowbatch.Packed
	}
	options.RetryTimeout = cmp.Or(options.RetryTimeout, DefaultRetryTimeout)
	w := &Writer{
		client: c, ctx: ctx, options: options, table: table, id: writer.ID, codec: codec,
		router: routing.New(table.Options), buckets: map[routing.Target]*bucketWriter{}, isPartial: described.OmittedBuckets > 0,
	}
	w.addBuckets(table.Buckets)
	return w, nil
}

func (w *Writer) addBuckets(placements []protocol.Placement) {
	for _, p := range placements {
		if target := (routing.Target{Partition: p.PartitionKey, Bucket: p.Bucket.Bucket}); w.buckets[target] == nil {
			w.buckets[target] = &bucketWriter{target: target, bucket: p.Bucket}
		}
	}
}

// Write sends a copy of rows, which are durable after the next Flush or Close. Columns are matched by name. Missing ones
// are null in a log table and keep their value in a primary-key table. There, a column [protocol.ChangeColumn] gives each
// row a change type: -D deletes, -U is ignored, and +I and +U upsert. Any error is final for the writer.
//
// The writer keeps its version of the table's schema until rows do not fit it. Values for a column that was dropped
// meanwhile are refused with the code Aborted. After a rebuild, the writer goes on in the new table and keeps the old names
// of its columns; rows that lack a column of a new primary key are refused.
func (w *Writer) Write(rows arrow.RecordBatch) error { return w.WritePatches(rows, nil) }

// WritePatches is Write for a primary-key table, with rows that each lack other columns. Where omitted[column][row] is
// true, the stored value stays and the one in rows is ignored, though it must fit the column. Missing flags are false.
func (w *Writer) WritePatches(rows arrow.RecordBatch, omitted map[string][]bool) error {
	if w.err != nil {
		return w.err
	}
	rows, types, err := w.cutChanges(rows)
	if err != nil {
		w.err = err
		return err
	}
	if !w.hasWarned {
		warnings := textnumbers.InWrite(w.table.Options, w.table.Schema(), rows)
		w.hasWarned = len(warnings) > 0
		flightrpc.Report(w.ctx, warnings)
	}
	write := func() (started bool, err error) {
		renamed, flags := rename(w.renames, rows, omitted)
		return w.write(renamed, types, flags)
	}
	started, err := write()
	if errors.Is(err, arrowcast.ErrMismatch) && !started {
		if err = w.refreshSchema(rows.Schema()); err == nil {
			_, err = write()
		}
	}
	if err == nil {
		err = w.moveToSuccessor()
	}
	return w.fail(err)
}

// fail makes an error, unless it is nil, the writer's last.
func (w *Writer) fail(err error) error {
	if errors.Is(err, arrowcast.ErrMismatch) || errors.Is(err, arrowbatch.ErrTooLarge) {
		err = invalid(err.Error())
	}
	w.err = err
	return err
}

// write reports whether it has started to send the rows.
func (w *Writer) write(rows arrow.RecordBatch, types []byte, omitted map[string][]bool) (started bool, err error) {
	if err := w.adopt(rows.Schema()); err != nil {
		return false, err
	}
	marks, err := w.newMarks(w.converter.Schema(), int(rows.NumRows()), types, omitted)
	if err != nil {
		return false, err
	}
	err = w.converter.Each(rows, func(part arrow.RecordBatch) error {
		started = true
		return w.accept(part, marks)
	})
	return started, err
}

// adopt prepares for input of a schema. A stream has one schema, so a change ends the open ones.
func (w *Writer) adopt(input *arrow.Schema) error {
	if w.input != nil && w.input.Equal(input) {
		return nil
	}
	converter, err := w.match(input, routing.WriteSchema(w.table.Options, w.table.Schema(), input))
	if err == nil {
		err = w.finishStreams()
	}
	if err == nil {
		w.input, w.converter = input, converter
	}
	return err
}

func (w *Writer) route(rows arrow.RecordBatch, marks *rowMarks) error {
	groups, err := w.router.Route(marks.attach(rows))
	w.gathered.buckets = int64(len(groups))
	if err == nil {
		err = w.addOldPartitions(groups)
	}
	if err == nil && (w.options.Delete || marks != nil) { // a delete creates no partition
		groups, err = w.inExistingPartitions(groups, marks)
	}
	if err != nil {
		return err
	}
	for i, group := range groups {
		if i%flightrpc.MaxPartitionKeys == 0 {
			w.createPartitions(groups[i:min(i+flightrpc.MaxPartitionKeys, len(groups))])
		}
		b, err := w.bucket(group.Target)
		if err != nil {
			return err
		}
		rows, info := marks.detach(group.Rows)
		messages, err := w.router.Split(rows, w.table.Schema())
		if err != nil {
			return err
		}
		var from int64
		for _, m := range messages {
			if err := w.send(b, m, info.Slice(from, from+m.Rows, rows.NumRows())); err != nil {
				return err
			}
			from += m.Rows
		}
	}
	return nil
}

// inExistingPartitions leaves out the keys whose partition does not exist, and counts them as deleted.
func (w *Writer) inExistingPartitions(groups []routing.Group, marks *rowMarks) ([]routing.Group, error) {
	unknown := func(g routing.Group) bool { return w.buckets[g.Target] == nil && !w.needsPartition(g.Rows, marks) }
	if !slices.ContainsFunc(groups, unknown) {
		return groups, nil
	}
	existing, err := w.currentBuckets(w.unknownKeys(groups))
	if err != nil {
		if w.wasReplaced(err) { // the new table may have these keys
			return groups, nil
		}
		return nil, err
	}
	w.addBuckets(existing)
	for _, g := range groups {
		if unknown(g) {
			w.rows.Add(g.Rows.NumRows())
		}
	}
	return slices.DeleteFunc(groups, unknown), nil
}

// bucket returns the writer of a bucket, and creates its partition if needed.
func (w *Writer) bucket(target routing.Target) (*bucketWriter, error) {
	if b := w.buckets[target]; b != nil {
		return b, nil
	}
	b := &bucketWriter{target: target, refused: w.replaced}
	if !b.refused {
		var err error
		b.bucket, err = w.createPartition(target)
		if err != nil && !w.isReplaced() {
			return nil, err
		}
		b.refused = err != nil
	}
	w.buckets[target] = b
	return b, nil
}

func (w *Writer) codecFor(m arrowbatch.Message) arrowbatch.Codec {
	if w.options.Compression == "" && w.table.Options.Compression == "" && m.Size() < arrowbatch.MinCompressedBytes {
		return arrowbatch.None
	}
	if w.codec == arrowbatch.Packed && m.IsMostlyNull() {
		return arrowbatch.Zstd
	}
	return w.codec
}

func (w *Writer) send(b *bucketWriter, m arrowbatch.Message, info flightrpc.PutBatch) error {
	if b.stream == nil {
		w.finishIdleStreams()
	}
	b.isUsed = true
	m, err := m.Compress(w.converter.Schema(), w.codecFor(m))
	switch {
	case err != nil:
	case b.stream == nil && w.streams >= maxStreams:
		err = w.finishStreams()
	case w.bytes > maxInFlightBytes:
		err = w.awaitAll()
	}
	if err != nil {
		return err
	}
	frame := flightrpc.BatchFrame(m, nil)
	if m.Codec == arrowbatch.None { // still the caller's buffers
		frame.Body = [][]byte{bytes.Join(frame.Body, nil)}
	}
	if err := w.await(b, maxInFlight-1); err != nil {
		return err
	}
	b.inFlight = append(b.inFlight, sentBatch{frame, m.Rows, info, w.converter.Schema()})
	w.bytes += frame.Size()
	b.transmit()
	return nil
}

// transmit numbers and sends the batches that the stream lacks, as far as the server would recognise them in a retry.
func (b *bucketWriter) transmit() {
	for ; b.stream != nil && b.sent < min(len(b.inFlight), maxInFlight); b.sent++ {
		frame, info := *b.inFlight[b.sent].frame, b.inFlight[b.sent].info
		info.Sequence = new((b.sequence + int32(b.sent)) & math.MaxInt32)
		frame.Metadata = flightrpc.JSON(info)
		if b.stream.Send(&frame) {
			b.delivered = b.sent + 1
		}
	}
}

// halve splits the oldest batch, which the server refused: only the server knows the size of the rows that a write
// replaces. It stored neither that batch nor a later one, so their sequence numbers can be given out again.
func (w *Writer) halve(b *bucketWriter) error {
	whole := b.inFlight[0]
	rows, err := whole.decode()
	if err != nil {
		return err
	}
	var halves [2]sentBatch
	for i := range int64(2) {
		from, to := whole.rows*i/2, whole.rows*(i+1)/2
		m, err := arrowbatch.NewMessage(rows.NewSlice(from, to), w.codec)
		if err != nil {
			return err
		}
		halves[i] = sentBatch{flightrpc.BatchFrame(m, nil), m.Rows, whole.info.Slice(from, to, whole.rows), whole.schema}
	}
	b.inFlight = slices.Replace(b.inFlight, 0, 1, halves[:]...)
	w.bytes += halves[0].frame.Size() + halves[1].frame.Size() - whole.frame.Size()
	if b.abandoned { // fence the batches with the old numbers
		b.epoch, b.abandoned = b.epoch+1, false
	}
	return nil
}

// await returns once the bucket has at most n batches in flight, or keeps them all for its table's successor. After an error it has
// none, and no stream.
func (w *Writer) await(b *bucketWriter, n int) error {
	if b.refused {
		return nil
	}
	err := w.awaitBucket(b, n)
	for status.Code(err) == codes.NotFound && b.bucket.Partition != nil {
		var exists bool
		exists, err = w.replaceBucket(b, err)
		if !exists {
			break
		}
		err = w.awaitBucket(b, n)
	}
	if err != nil {
		err = w.keepForSuccessor(b, err)
	}
	if err != nil {
		b.inFlight = nil
	}
	return err
}

func (w *Writer) awaitBucket(b *bucketWriter, n int) error {
	timeout := w.options.RetryTimeout
	if flightrpc.Retriable(w.err) { // another bucket has used it up
		timeout = 0
	}
	attempts := 0
	err := retry(w.ctx, timeout, func() error {
		attempts++
		return w.attempt(b, n)
	})
	if err == nil && attempts > 1 {
		w.resendOthers(b)
	}
	return err
}

// resendOthers follows the recovery of one bucket. The others of a node that has failed would otherwise notice that one after another,
// and each wait for a write of its own to the store.
func (w *Writer) resendOthers(recovered *bucketWriter) {
	isWaiting := func(b *bucketWriter) bool {
		return b != recovered && len(b.inFlight) > 0 && !b.refused && b.failure == nil
	}
	try := func(b *bucketWriter, n int) {
		if err := w.attempt(b, n); !flightrpc.Retriable(err) {
			b.failure = err
		}
	}
	for _, b := range w.buckets {
		if isWaiting(b) && b.stream != nil {
			try(b, 0)
		}
	}
	for _, b := range w.buckets {
		if isWaiting(b) {
			try(b, len(b.inFlight))
		}
	}
}

// attempt sends what the bucket's stream lacks, and reads acknowledgements until at most n batches are in flight.
func (w *Writer) attempt(b *bucketWriter, n int) error {
	if err := b.failure; err != nil {
		b.failure = nil
		return err
	}
	for {
		if err := w.connect(b); err != nil {
			return err
		}
		b.transmit()
		if len(b.inFlight) <= n {
			return nil
		}
		ack, err := b.stream.Ack()
		if err != nil {
			b.stream.Close()
			b.stream = nil
			w.streams--
			if flightrpc.TooLarge(err) && b.inFlight[0].rows > 1 {
				if err := w.halve(b); err != nil {
					return err
				}
				continue
			}
			b.abandoned = true
			if status.Code(err) != codes.NotFound && !isRefusedBySwap(err) {
				b.uncertain = max(b.uncertain, b.delivered)
			}
			w.client.forget(b.bucket)
			return err
		}
		if ack.Bucket != nil {
			b.bucket = *ack.Bucket
		}
		sent := b.inFlight[0]
		b.inFlight[0], b.inFlight = sentBatch{}, b.inFlight[1:]
		b.sent, b.sequence = b.sent-1, (b.sequence+1)&math.MaxInt32
		b.delivered = max(b.delivered-1, 0)
		b.uncertain = max(b.uncertain-1, 0)
		w.bytes -= sent.frame.Size()
		w.rows.Add(sent.rows)
		if w.options.OnAck != nil {
			w.options.OnAck(protocol.RoutedRows{Bucket: b.bucket, Rows: sent.rows, FirstOffset: ack.FirstOffset, LastOffset: ack.LastOffset})
		}
	}
}

func (w *Writer) connect(b *bucketWriter) error {
	if b.stream != nil {
		return nil
	}
	return w.client.onLeader(w.ctx, b.bucket, func(conn *flightrpc.Conn) (err error) {
		b.stream, err = conn.Put(w.ctx, flightrpc.Put{
			Op: flightrpc.OpAppend, Bucket: &b.bucket, SchemaID: new(int16(len(w.table.Schemas) - 1)),
			WriterID: new(w.id + b.epoch<<epochShift), Delete: w.options.Delete,
		}, w.converter.Schema())
		if err != nil {
			return err
		}
		w.streams++
		b.sent = 0
		b.delivered = 0
		return nil
	})
}

// Flush waits until everything written is durable. After an error it still collects the other buckets'
// acknowledgements. If the server stayed unavailable, rows that were not acknowledged may or may not be stored.
func (w *Writer) Flush() error {
	for w.awaitAll() == nil && w.replaced {
		_ = w.fail(w.moveToSuccessor()) // awaitAll returns it
	}
	return w.err
}

// awaitAll is Flush, but leaves the batches that are kept for the table's successor.
func (w *Writer) awaitAll() error {
	if err := w.routeGathered(); w.err == nil {
		w.err = err
	}
	for _, b := range w.buckets {
		if len(b.inFlight) > 0 {
			if err := w.await(b, 0); w.err == nil {
				w.err = err
			}
		}
	}
	return w.err
}

func (w *Writer) finishStreams() error {
	err := w.awaitAll()
	for _, b := range w.buckets {
		if b.stream != nil {
			b.stream.Finish()
			b.stream = nil
		}
	}
	w.streams = 0
	return err
}

func (w *Writer) finishIdleStreams() {
	if time.Since(w.sweptAt) < streamIdleTime {
		return
	}
	for _, b := range w.buckets {
		if b.stream != nil && !b.isUsed && len(b.inFlight) == 0 {
			b.stream.Finish()
			b.stream = nil
			w.streams--
		}
		b.isUsed = false
	}
	w.sweptAt = time.Now()
}

// Close flushes and releases the writer. It may be repeated.
func (w *Writer) Close() error {
	_ = w.Flush() // finishStreams returns its error
	if err := w.finishStreams(); err != nil && !errors.Is(err, errWriterClosed) {
		return err
	}
	w.err = errWriterClosed
	return nil
}

// Acknowledged returns how many rows are known to be durable. It advances during Write, Flush and Close.
func (w *Writer) Acknowledged() int64 { return w.rows.Load() }
