package objecttopic

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"weak"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/inflate"
)

const (
	// maxReadBytes bounds the memory of one conversion, whatever the consumer allows.
	maxReadBytes = 4 << 20
	// smallReadBytes is the size below which a read is likely to lie in the same block of the stream's cache as the one before.
	smallReadBytes = 128 << 10
)

var builderPool = sync.Pool{New: func() any { return batch.NewBuilder(batch.BuilderOptions{}) }}

type readRange struct {
	from, to int64
	maxBytes int
	// schemaID is the version of a changelog's table, so that no cache serves a column after it was dropped.
	schemaID int16
}

// converted is a range of a tablet as Kafka batches.
type converted struct {
	readRange
	batches []byte
	fast    bool // it needed no background load
}

func (b *tabletBackend) Read(ctx context.Context, from, to int64, iso partition.Isolation, maxBytes int,
) (partition.Records, []partition.AbortedTxn, error) {
	b.stamp(&b.readAt)
	aborts := b.tablet.Aborted()
	if start := b.tablet.LogStart(); from < start { // a cache may still have the records, but their aborts may be forgotten
		return partition.Records{}, nil, &partition.OffsetError{Offset: from, Start: start, End: b.tablet.LogEnd()}
	}
	r, uploaded := readRange{from: from, to: to, maxBytes: min(max(maxBytes, 1), maxReadBytes)}, b.stream().End
	if changelog, ok := b.format.(*changelogFormat); ok {
		r.schemaID = changelog.newestID()
	}
	var read *converted
	var err error
	if from >= uploaded {
		read, err = b.readTail(context.WithoutCancel(ctx), r)
	} else {
		read, err = b.readUploaded(ctx, r)
	}
	if err != nil {
		if err = b.translate("read", err); errors.Is(err, partition.ErrStorage) {
			b.readFailed(partition.ReadFailed{Topic: b.log.Topic(), Partition: b.log.Index(), Offset: from, Err: err})
		}
		return partition.Records{}, nil, err
	}
	records, next, err := partition.SliceRecords(read.batches, from, to, maxBytes)
	r.from = next
	if err == nil && next < min(uploaded, to) && !read.fast {
		readcache.Prefetch(b.cache, b.request(r))
	}
	var aborted []partition.AbortedTxn
	if iso == partition.ReadCommitted {
		for _, txn := range aborts.InRange(from, next) {
			aborted = append(aborted, partition.AbortedTxn{ProducerID: txn.ProducerID, FirstOffset: txn.FirstOffset})
		}
	}
	return records, aborted, b.translate("read", err)
}

// readTail reads what is not yet in a data object, and so is in memory. Consumers at the same offset share the result.
func (b *tabletBackend) readTail(ctx context.Context, r readRange) (*converted, error) {
	if last := b.lastRead.Load(); last != nil {
		if read := last.Value(); read != nil && read.readRange == r {
			return read, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	read, err := b.convert(ctx, r, false)
	if err == nil {
		last := weak.Make(read)
		b.lastRead.Store(&last)
	}
	return read, err
}

// readUploaded loads in the background, so that a fetch need not wait for the store. Small reads, such as those of share groups,
// would then get one batch for each wake-up, so they take what is in memory at once.
func (b *tabletBackend) readUploaded(ctx context.Context, r readRange) (*converted, error) {
	if r.maxBytes < smallReadBytes {
		now, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		if read, err := b.convert(now, r, true); !errors.Is(err, stream.ErrWouldBlock) {
			return read, err
		}
	}
	return readcache.Get(ctx, b.cache, b.request(r))
}

func (b *tabletBackend) request(r readRange) readcache.Request[*converted] {
	type key struct {
		backend    *tabletBackend
		generation uint64
		from       int64
		schemaID   int16
	}
	load := func(ctx context.Context) (*converted, int64, error) {
		read, err := b.convert(ctx, r, false)
		return read, int64(cap(read.batches)), err
	}
	return readcache.Request[*converted]{Key: key{b, b.cleaning.generation.Load(), r.from, r.schemaID}, Size: int64(r.maxBytes), Load: load, Done: b.log.Wake}
}

func (b *tabletBackend) convert(ctx context.Context, r readRange, fast bool) (*converted, error) {
	read, err := b.tablet.Read(ctx, logtablet.ReadRequest{From: r.from, To: r.to, MaxBytes: r.maxBytes, Fast: fast})
	if err != nil {
		return &converted{}, err
	}
	out, err := b.convertAll(ctx, r, read.Batches)
	out.fast = fast
	return out, err
}

// convertAll uses only the backend's format. Its result is never nil.
func (b *tabletBackend) convertAll(ctx context.Context, r readRange, batches []arrowbatch.Batch) (out *converted, err error) {
	out = &converted{readRange: r}
	size := 0
	for _, stored := range batches {
		size += len(stored)
	}
	out.batches = make([]byte, 0, size)
	builder := builderPool.Get().(*batch.Builder)
	defer builderPool.Put(builder)
	var last arrowbatch.Header
	next := r.from // of the last Kafka batch
	for _, stored := range batches {
		if len(out.batches) >= r.maxBytes {
			break
		}
		last = stored.Header()
		var records batch.Batch
		if stored.IsKafka() {
			records = consumable(stored.Kafka())
		} else if records, err = b.convertBatch(ctx, builder, stored, out.batches[len(out.batches):]); err != nil {
			return out, fmt.Errorf("batch at offset %d: %w", last.BaseOffset, err)
		}
		if len(records) > 0 && records.BaseOffset() >= r.to { // the read ends in the gap before it
			break
		}
		out.batches = append(out.batches, records...) // a converted batch is in place, if there was capacity
		if len(records) > 0 {
			next = max(next, records.NextOffset())
		}
	}
	if end := min(last.End(), r.to); next < end { // consumers advance only past batches
		first := max(next, last.BaseOffset)
		out.batches = append(out.batches, batch.Placeholder(batch.Header{
			BaseOffset: first, LastOffsetDelta: int32(end - 1 - first), LeaderEpoch: last.LeaderEpoch, MaxTimestamp: -1,
		})...)
	}
	return out, nil
}

// consumable replaces a control batch without a record, which another cluster's compaction may have left: some clients stop at it.
func consumable(records batch.Batch) batch.Batch {
	if len(records) == batch.HeaderSize && records.Header().IsEmptyControl() {
		return batch.Placeholder(records.Header())
	}
	return records
}

// kafkaBatch returns a stored batch of either form as a Kafka batch, which must not be changed, or nil for a filler. builder may be nil.
func (b *tabletBackend) kafkaBatch(ctx context.Context, builder *batch.Builder, stored arrowbatch.Batch) (batch.Batch, error) {
	switch {
	case stored.IsKafka() && len(stored.Kafka()) == 0:
		return nil, nil
	case stored.IsKafka():
		return stored.Kafka(), nil
	case builder == nil:
		builder = builderPool.Get().(*batch.Builder)
		defer builderPool.Put(builder)
	}
	return b.convertBatch(ctx, builder, stored, nil)
}

// convertBatch appends an Arrow batch to dst as a Kafka batch.
func (b *tabletBackend) convertBatch(ctx context.Context, builder *batch.Builder, stored arrowbatch.Batch, dst []byte) (batch.Batch, error) {
	if m, err := stored.Message(); err == nil && m.DecodedSize() > inflate.Allowance(len(stored)) { // build reports an error
		if err := inflate.Acquire(ctx); err != nil {
			return nil, err
		}
		defer inflate.Release()
		builder = batch.NewBuilder(batch.BuilderOptions{}) // its buffers grow too large for the pool
	}
	if err := failing.Guard(nil, func() error { return b.format.build(builder, stored) }); err != nil { // the caller reports it
		return nil, err
	}
	return builder.AppendTo(dst)
}
