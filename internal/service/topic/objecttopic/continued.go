package objecttopic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/changelogmap"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/kafkalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// continued is the changelog of a bucket in a topic that has shown other tables before. It raises offsets and leader epochs above theirs.
//
// While those tables are kept, a consumer that is behind reads on in them, and a lookup by time searches them. A consumer that asks for
// the earliest offset is sent to the present table, whose changelog begins with all rows.
type continued struct {
	// Backend serves the bucket, or vacant.
	partition.Backend
	host  *Host
	log   *partition.Log
	base  int64
	epoch int32
	// earlier has the buckets that the partition has shown, the latest first. Each ends where the one before it in the list begins.
	earlier []span
}

// span is the offsets [base, end) of a partition, which a replaced table's bucket holds from its offset 0 on. If the span is longer
// than the bucket's log, the rest is a delete for each of its rows, in the order of their keys.
type span struct {
	bucket    meta.BucketID
	base, end int64
}

// continuation returns nil if a partition has the offsets and epochs of its bucket.
func (h *Host) continuation(view *meta.State, m changelogmap.Map, index int32) *continued {
	p := m.Partition(index)
	if p.Dropped || (p.Base == 0 && m.Epoch == 0) {
		return nil
	}
	c := &continued{host: h, base: p.Base, epoch: m.Epoch}
	end := p.Base
	for previous, exists := m.Previous(view); exists; previous, exists = previous.Previous(view) {
		if p := previous.Partition(index); !p.Dropped && p.Base < end {
			c.earlier = append(c.earlier, span{bucket: p.Bucket, base: p.Base, end: end})
			end = p.Base
		}
	}
	return c
}

// newLog puts a log in front of a backend, whose leader epoch the options have. c may be nil.
func (c *continued) newLog(o partition.Options, b partition.Backend) *partition.Log {
	if c == nil {
		return partition.New(o, b)
	}
	c.Backend = b
	o.LeaderEpoch += c.epoch
	c.log = partition.New(o, c)
	return c.log
}

func (c *continued) Offsets() partition.Offsets {
	o := c.Backend.Offsets()
	o.LeaderEpoch += c.epoch
	o.LogStart += c.base
	o.LastStable += c.base
	o.HighWatermark += c.base
	o.LogEnd += c.base
	view := c.host.o.Meta.View()
	for _, s := range c.earlier {
		bucket, exists := view.Bucket(s.bucket)
		if !exists || o.LogStart != s.end {
			break
		}
		stream, _ := view.Stream(bucket.Stream)
		o.LogStart = s.base + stream.Start
	}
	return o
}

// AdvanceDeliveryWatermark holds no change back. The bucket's watermark would lack the base.
func (*continued) AdvanceDeliveryWatermark(now time.Time) (kafkalog.DeliveryAdvance, error) {
	return partition.ReadOnly{}.AdvanceDeliveryWatermark(now)
}

// LastBatch fails, since no mirror fills a changelog.
func (*continued) LastBatch(context.Context, int64) (batch.Batch, error) { return nil, errReadOnly }

func (c *continued) EndOffsetForEpoch(requested int32) (epoch int32, end int64) {
	if requested >= 0 && requested < c.epoch {
		return requested, c.base
	}
	epoch, end = c.Backend.EndOffsetForEpoch(requested - c.epoch)
	if epoch < 0 {
		return -1, -1
	}
	return epoch + c.epoch, end + c.base
}

func (c *continued) ListOffset(ctx context.Context, ts int64) (partition.ListedOffset, error) {
	if ts >= 0 {
		if found, err := c.findEarlier(ctx, ts); err != nil || found.Offset >= 0 {
			return found, err
		}
	}
	found, err := c.Backend.ListOffset(ctx, ts)
	if found.Offset >= 0 {
		found.Offset += c.base
	}
	if found.LeaderEpoch >= 0 {
		found.LeaderEpoch += c.epoch
	}
	return found, err
}

// findEarlier returns the first readable record of the replaced tables with a timestamp of at least ts, or noOffset.
func (c *continued) findEarlier(ctx context.Context, ts int64) (partition.ListedOffset, error) {
	ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), callTimeout) // the caller's rights are those on the topic
	defer cancel()
	start := c.Offsets().LogStart
	for _, s := range slices.Backward(c.earlier) {
		if s.end <= start {
			continue
		}
		found, err := c.findIn(ctx, s, ts)
		if errors.Is(err, partition.ErrOffsetOutOfRange) { // a trim or drop overtook the search, and the client will ask again
			return noOffset, partition.ErrNotLeader
		}
		if err != nil || found.Offset >= 0 {
			return found, err
		}
	}
	return noOffset, nil
}

func (c *continued) findIn(ctx context.Context, s span, ts int64) (partition.ListedOffset, error) {
	tables := c.host.o.TableService
	t, err := c.host.o.Tables.ByID(s.bucket.Table)
	if err != nil {
		return noOffset, c.translate(err)
	}
	if swappedMs := c.host.swappedMs(t); swappedMs > 0 && ts > swappedMs { // which spares most lookups a call to another node
		return noOffset, nil
	}
	if ts <= t.Lifecycle.StagedMs { // which all records have at least
		ts = 0
	}
	offset, err := tables.Buckets.OffsetForTimestamp(ctx, tableservice.WireBucket(s.bucket), ts)
	if tableservice.KindOf(err) == tableservice.Invalid { // the leader's clock has not reached that time
		return noOffset, nil
	}
	offset += s.base
	if err != nil || offset >= s.end {
		return noOffset, c.translate(err)
	}
	batches, err := c.scan(ctx, s, offset, 1)
	if err != nil {
		return noOffset, err
	}
	first, _, err := batch.Next(batches)
	if err != nil {
		return noOffset, err
	}
	return partition.ListedOffset{Offset: offset, Timestamp: first.MaxTimestamp(), LeaderEpoch: first.LeaderEpoch()}, nil
}

func (c *continued) Read(ctx context.Context, from, to int64, iso partition.Isolation, maxBytes int,
) (partition.Records, []partition.AbortedTxn, error) {
	var batches []byte
	var err error
	if from >= c.base {
		batches, err = c.readPresent(ctx, from, to, iso, maxBytes)
	} else {
		batches, err = c.readEarlier(ctx, from, min(max(maxBytes, 1), maxReadBytes))
	}
	if errors.Is(err, partition.ErrOffsetOutOfRange) {
		o := c.Offsets()
		err = &partition.OffsetError{Offset: from, Start: o.LogStart, End: o.LogEnd}
	}
	if err != nil {
		return partition.Records{}, nil, err
	}
	records, _, err := partition.SliceRecords(batches, from, to, maxBytes)
	return records, nil, err
}

func (c *continued) readPresent(ctx context.Context, from, to int64, iso partition.Isolation, maxBytes int) ([]byte, error) {
	shared, _, err := c.Backend.Read(ctx, from-c.base, to-c.base, iso, maxBytes)
	if err != nil {
		return nil, err
	}
	defer shared.Release()
	batches, err := shared.AppendTo(nil)
	for rest := batches; err == nil && len(rest) > 0; {
		var b batch.Batch
		b, rest, err = batch.Next(rest)
		if err == nil { // the checksum covers neither field
			b.SetBaseOffset(b.BaseOffset() + c.base)
			b.SetLeaderEpoch(b.LeaderEpoch() + c.epoch)
		}
	}
	return batches, err
}

// readEarlier loads in the background, since any node may lead the bucket.
func (c *continued) readEarlier(ctx context.Context, from int64, maxBytes int) ([]byte, error) {
	type key struct {
		bucket meta.BucketID
		from   int64
		epoch  int32
		// schemaID is the schema version of the present table.
		schemaID int16
	}
	present, err := c.host.o.Tables.Table(c.log.Topic())
	if err != nil {
		return nil, c.translate(err)
	}
	for _, s := range c.earlier {
		if from < s.base {
			continue
		}
		load := func(ctx context.Context) ([]byte, int64, error) {
			batches, err := c.scan(ctx, s, from, maxBytes)
			return batches, int64(cap(batches)), err
		}
		request := readcache.Request[[]byte]{Key: key{s.bucket, from, c.epoch, present.Newest().ID}, Size: int64(maxBytes), Load: load, Done: c.log.Wake}
		return readcache.Get(ctx, c.host.cache, request)
	}
	return nil, partition.ErrOffsetOutOfRange
}

func (c *continued) scan(ctx context.Context, s span, from int64, maxBytes int) ([]byte, error) {
	tables := c.host.o.TableService
	out := &changeBatches{base: s.base, epoch: c.epoch - 1, maxBytes: maxBytes}
	present, err := c.host.o.Tables.Table(c.log.Topic())
	if err != nil {
		return nil, c.translate(err)
	}
	t, err := c.host.o.Tables.ByID(s.bucket.Table)
	var state protocol.BucketState
	if err == nil {
		state, err = tables.Buckets.BucketState(ctx, tableservice.WireBucket(s.bucket))
	}
	if err == nil {
		out.stagedMs = t.Lifecycle.StagedMs
		out.schema = describeReplaced(t, present)
		ticket := flightrpc.Scan{
			Op: flightrpc.OpScan, Bucket: tableservice.WireBucket(s.bucket), SchemaID: new(t.Newest().ID), MaxBytes: int64(maxBytes), Forward: true,
			Offset: new(from - s.base), To: new(min(s.end-s.base, state.HighWatermark)),
		}
		ticket.WithDropped = out.schema.shown != nil // which out removes
		var rows tableservice.Output = out
		if logEnd := s.base + state.HighWatermark; from >= logEnd {
			ticket.Snapshot = true
			ticket.MaxBytes = -1
			ticket.Selection = flightrpc.Selection{Limit: new(min(from+deletesPerRead, s.end) - logEnd)}
			rows = &rowDeletes{changeBatches: out, next: logEnd, from: from, commitMs: c.host.swappedMs(t)}
		}
		err = tables.Scans.Scan(ctx, ticket, rows)
	}
	if err == nil && len(out.batches) == 0 {
		err = fmt.Errorf("bucket %s of the replaced table has no change at offset %d", s.bucket, from-s.base)
	}
	if err != nil {
		return nil, c.translate(err)
	}
	return out.batches, nil
}

// translate returns the partition's error for one of a replaced table, which may be nil.
func (c *continued) translate(err error) error {
	switch kind := tableservice.KindOf(err); {
	case err == nil:
		return nil
	case kind == tableservice.NotFound, kind == tableservice.OutOfRange:
		return partition.ErrOffsetOutOfRange
	}
	return &partition.StorageError{Topic: c.log.Topic(), Partition: c.log.Index(), Doing: "read the replaced table", Err: err}
}

// changeBatches turns the result of a scan into Kafka batches, until they have maxBytes.
type changeBatches struct {
	schema   *changelogSchema
	base     int64
	epoch    int32
	maxBytes int
	stagedMs int64 // as in [changelogFormat]

	columns *arrow.Schema
	batches []byte
}

func (o *changeBatches) Begin(columns *arrow.Schema) error {
	o.columns = columns
	return nil
}

func (o *changeBatches) Send(b tableservice.Batch) error {
	if len(b.Info.Changes) == 0 || len(o.batches) >= o.maxBytes {
		return nil
	}
	rows, err := b.DecodeTrusted(o.columns)
	if err != nil {
		return err
	}
	return o.add(rows, b.Info.Changes, o.base+b.Info.BaseOffset, max(b.Info.CommitTimestamp, o.stagedMs))
}

func (o *changeBatches) add(rows arrow.RecordBatch, changes []byte, first, commitMs int64) error {
	builder := batch.NewBuilder(batch.BuilderOptions{BaseOffset: first, LeaderEpoch: o.epoch})
	if err := o.schema.addEvents(builder, rows, changes, first, commitMs); err != nil {
		return err
	}
	records, err := builder.AppendTo(nil)
	o.batches = append(o.batches, records...)
	return err
}

const (
	// deletesPerRead is high, because each read scans the rows before its first one again.
	deletesPerRead  = 1 << 16
	deletesPerBatch = 256
)

// rowDeletes turns a scan of current rows into deletes with consecutive offsets, and leaves out those below one.
type rowDeletes struct {
	*changeBatches
	next, from int64
	commitMs   int64
}

func (o *rowDeletes) Send(b tableservice.Batch) error {
	first := o.next
	o.next += b.Rows
	if o.next <= max(o.from, first) || len(o.batches) >= o.maxBytes {
		return nil
	}
	rows, err := b.DecodeTrusted(o.columns)
	for at := max(o.from, first); err == nil && at < o.next && len(o.batches) < o.maxBytes; at += deletesPerBatch {
		some := rows.NewSlice(at-first, min(at+deletesPerBatch, o.next)-first)
		err = o.add(some, bytes.Repeat([]byte{arrowbatch.Delete}, int(some.NumRows())), at, o.commitMs)
	}
	return err
}

// swappedMs returns when a table was replaced, or 0 if that is no longer known.
func (h *Host) swappedMs(old *tablecatalog.Table) int64 {
	if t, err := h.o.Tables.Table(old.Lifecycle.Owner); err == nil {
		for _, p := range t.Lifecycle.Predecessors {
			if p.ID == uint64(old.ID) {
				return p.SwappedMs
			}
		}
	}
	return 0
}
