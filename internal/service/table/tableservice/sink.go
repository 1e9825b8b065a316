package tableservice

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// sink takes a writer's batches for one bucket: to its tablet on this node, or to its leader.
type sink struct {
	writer *Writer
	bucket protocol.Bucket
	placed meta.Bucket // when the sink was opened
	local  *tablethost.Bucket
	remote PeerWriter
	isUsed bool // since Writer.sweptAt
}

// staleAfter is how long a writer trusts that a partition exists before it forwards rows. Its leader may not know of a drop yet.
const staleAfter = 200 * time.Millisecond

// sinkIdleTime is how long a sink must be unused to be closed when another is needed. Otherwise a stream that lasts for months would
// keep the tablets of finished partitions in memory.
const sinkIdleTime = 5 * time.Minute

// maxMessageBytes leaves room in a batch for its header and the metadata of its message.
const maxMessageBytes = arrowbatch.MaxBytes - 1<<20

// durable waits for a submitted batch. Those of a sink must be called in order.
type durable func() (flightrpc.Appended, error)

// sink returns the sink of a target. It follows a leader change if everything sent before was acknowledged.
func (w *Writer) sink(ctx context.Context, target routing.Target) (*sink, error) {
	if s := w.sinks[target]; s != nil {
		if s.remote != nil && s.bucket.Partition != nil && time.Since(w.caughtUpAt) > staleAfter {
			w.writes.access.catchUp(ctx)
			w.caughtUpAt = time.Now()
		}
		if placed, exists := w.writes.meta.View().Bucket(bucketID(s.bucket)); exists && placed == s.placed {
			s.isUsed = true
			return s, nil
		}
		if err := w.acks.drain(); err != nil {
			return nil, err
		}
		s.close(false)
	} else if err := w.closeIdleSinks(); err != nil {
		return nil, err
	}
	wait, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	partition, err := w.writes.catalog.EnsurePartition(wait, w.table.ID, target.Partition)
	if err != nil {
		return nil, err
	}
	id := meta.BucketID{Table: w.table.ID, Partition: partition, Bucket: target.Bucket}
	s := &sink{writer: w, bucket: WireBucket(id), isUsed: true}
	w.sinks[target] = s
	return s, w.writes.nodes.atLeader(wait, s.bucket, func(peer Peer) (err error) {
		s.placed, _ = w.writes.meta.View().Bucket(id)
		if peer == nil {
			if s.local, err = w.writes.openBucket(wait, s.bucket); err == nil {
				s.placed.Node = w.writes.nodes.self()
				s.placed.LeaderEpoch = int64(s.local.Log.LeaderEpoch())
				s.local.Release()
			}
			return err
		}
		// Forwarded batches cannot be retried, so first make sure that the peer serves the bucket.
		if _, err := peer.DescribeBucket(wait, s.bucket); err != nil {
			return err
		}
		s.remote, err = peer.OpenWriter(ctx, flightrpc.Put{
			Op: flightrpc.OpAppend, Bucket: &s.bucket, SchemaID: &w.binding.columns.ID, WriterID: w.command.WriterID, Delete: w.command.Delete,
		}, w.binding.columns.Schema)
		return err
	})
}

func (w *Writer) closeIdleSinks() error {
	if time.Since(w.sweptAt) < sinkIdleTime {
		return nil
	}
	for target, s := range w.sinks {
		if s.isUsed {
			s.isUsed = false
			continue
		}
		if err := w.acks.drain(); err != nil {
			return err
		}
		s.close(true)
		delete(w.sinks, target)
	}
	w.sweptAt = time.Now()
	return nil
}

// hold keeps the local tablet open until it is released. If that was closed meanwhile, the sink moves to its successor
// only once all earlier batches are acknowledged: a tablet that failed may lack some of them.
func (s *sink) hold(ctx context.Context) error {
	if s.local.Hold() {
		return nil
	}
	if err := s.writer.acks.drain(); err != nil {
		return err
	}
	reopened, err := s.writer.writes.openBucket(ctx, s.bucket)
	if err == nil {
		s.local = reopened
	}
	return err
}

// keepOpen holds a local log bucket until the whole batch is routed. Opening thousands takes longer than one may be idle, so
// the first would be closed meanwhile, and every later batch would open them all again. Primary-key buckets take too much
// memory to be kept.
func (w *Writer) keepOpen(s *sink) {
	if s.local != nil && s.local.KV == nil && s.local.Hold() {
		w.kept = append(w.kept, s.local)
	}
}

func (w *Writer) releaseKept() {
	for _, bucket := range w.kept {
		bucket.Release()
	}
	w.kept = nil
}

// close ends the stream to another node: in an orderly way if all its batches are acknowledged.
func (s *sink) close(acknowledged bool) {
	switch {
	case s.remote == nil:
	case acknowledged:
		s.remote.Finish()
	default:
		s.remote.Close()
	}
}

// submitTo calls submit with the sink of a target. If the partition is dropped meanwhile, the rows create it again.
func (w *Writer) submitTo(ctx context.Context, target routing.Target, submit func(*sink) (durable, error)) (*sink, durable, error) {
	for {
		var wait durable
		to, err := w.sink(ctx, target)
		if err == nil {
			wait, err = submit(to)
		}
		if to == nil || !w.writes.access.partitionGone(ctx, to.bucket, err) {
			return to, wait, err
		}
	}
}

// submitMessage takes a part of a routed batch.
func (s *sink) submitMessage(ctx context.Context, m arrowbatch.Message, c compression) (durable, error) {
	if s.remote != nil {
		m, err := c.forPeer(m, s.writer.binding.columns.Schema)
		if err != nil {
			return nil, err
		}
		s.remote.Send(m)
		return s.remote.Ack, nil
	}
	if err := s.hold(ctx); err != nil {
		return nil, err
	}
	defer s.local.Release()
	if s.local.KV == nil {
		return s.append(ctx, flightrpc.PutBatch{}, c, m)
	}
	rows, err := m.DecodeTrusted(s.writer.binding.columns.Schema)
	if err != nil {
		return nil, err
	}
	return s.upsert(ctx, rows, flightrpc.PutBatch{}, c.anew)
}

// submitAnywhere is [sink.submit] for a bucket that any node leads.
func (s *sink) submitAnywhere(ctx context.Context, rows arrow.RecordBatch, info flightrpc.PutBatch, c compression) (durable, error) {
	if s.remote == nil {
		return s.submit(ctx, rows, info, c)
	}
	m, err := arrowbatch.NewMessage(rows, c.codec)
	if err != nil {
		return nil, err
	}
	s.remote.SendWith(m, info)
	return s.remote.Ack, nil
}

// submit takes a batch for a local bucket. It stays whole if it fits a tablet batch or is atomic.
func (s *sink) submit(ctx context.Context, rows arrow.RecordBatch, info flightrpc.PutBatch, c compression) (durable, error) {
	if err := s.hold(ctx); err != nil {
		return nil, err
	}
	defer s.local.Release()
	if s.local.KV != nil {
		return s.upsert(ctx, rows, info, c.anew)
	}
	maxBytes := maxMessageBytes
	if isAtomic(info) {
		maxBytes = math.MaxInt32
	}
	messages, err := arrowbatch.Split(rows, maxBytes, arrowbatch.MaxValues)
	if err != nil {
		return nil, err
	}
	if isAtomic(info) && len(messages) > 1 {
		return nil, arrowbatch.ErrTooLarge
	}
	return s.append(ctx, info, c, messages...)
}

func (s *sink) append(ctx context.Context, info flightrpc.PutBatch, c compression, messages ...arrowbatch.Message) (durable, error) {
	source, err := arrowbatch.ParseSource(info.Source)
	if err != nil {
		return nil, err
	}
	header := s.header(info)
	batches := make([]arrowbatch.Batch, len(messages))
	for i, m := range messages {
		m, err := c.forLog(m, s.writer.binding.columns.Schema)
		if err != nil {
			return nil, err
		}
		m = s.local.Log.CompressLarge(m, header.SchemaID)
		if batches[i], err = arrowbatch.Assemble(header, m, nil); err != nil {
			return nil, err
		}
		if batches[i], err = batches[i].WithSource(source); err != nil {
			return nil, err
		}
	}
	return s.store(ctx, batches, func(i int) {
		s.writer.writes.statistics.Offer(bucketID(s.bucket), batches[i], messages[i], s.writer.table.Newest())
	})
}

func (s *sink) header(info flightrpc.PutBatch) arrowbatch.Header {
	return arrowbatch.Header{SchemaID: s.writer.binding.columns.ID, WriterID: valueOr(s.writer.command.WriterID, -1), Sequence: valueOr(info.Sequence, -1)}
}

// store submits batches to the log. If the node keeps statistics, it calls offer with the index of each new one.
func (s *sink) store(ctx context.Context, batches []arrowbatch.Batch, offer func(int)) (durable, error) {
	pending, err := s.local.Log.SubmitLingering(ctx, s.writer.bulk.linger(), batches...)
	if err != nil {
		return nil, s.writer.writes.nodes.redirect(s.bucket, err)
	}
	s.writer.bulk.submitted(pending, time.Now())
	s.writer.overlapped = pending.Batches[0].Overlap != nil
	if s.writer.writes.statistics != nil && !pending.Batches[0].Duplicate {
		for i := range batches {
			offer(i)
		}
	}
	return func() (flightrpc.Appended, error) {
		first, last := pending.Batches[0], pending.Batches[len(pending.Batches)-1]
		err := pending.Wait(ctx)
		if err == nil && s.writer.writes.statistics != nil {
			s.writer.writes.statistics.Written(bucketID(s.bucket), first.First, last.Last+1)
		}
		return flightrpc.Appended{FirstOffset: first.First, LastOffset: last.Last, Duplicated: first.Duplicate, Overlap: first.Overlap.Text()}, err
	}, nil
}

// upsert halves a batch that is not atomic until its changes fit a changelog batch.
func (s *sink) upsert(ctx context.Context, rows arrow.RecordBatch, info flightrpc.PutBatch, codec arrowbatch.Codec) (durable, error) {
	source, err := arrowbatch.ParseSource(info.Source)
	if err != nil {
		return nil, err
	}
	n := rows.NumRows()
	if s.writer.command.Delete {
		info.Changes = bytes.Repeat([]byte{arrowbatch.Delete}, int(n))
	}
	var unchanged *kvtablet.Unchanged
	if info.UnchangedSince != nil {
		unchanged = &kvtablet.Unchanged{Since: *info.UnchangedSince, OnlyDeletes: s.writer.table.UpsertsCommute()}
	}
	if info.IfUnchangedSince != nil {
		unchanged = &kvtablet.Unchanged{Since: *info.IfUnchangedSince, Refuses: true}
	}
	pending, err := s.submitUnlocked(ctx, kvtablet.Write{
		Rows: rows, Columns: s.writer.binding.columns, Changes: info.Changes, Omitted: info.Omitted, Codec: codec, Source: source,
		WriterID: valueOr(s.writer.command.WriterID, -1), Sequence: valueOr(info.Sequence, -1), Unchanged: unchanged, Verbatim: info.Verbatim,
	}, info.Lock)
	if info.IfUnchangedSince != nil && (errors.Is(err, kvtablet.ErrChanged) || errors.Is(err, logtablet.ErrOffsetOutOfRange)) {
		return nil, conflict(err)
	}
	if err == nil {
		s.writer.overlapped = pending.Overlap != nil
		return func() (flightrpc.Appended, error) {
			return flightrpc.Appended{FirstOffset: pending.First, LastOffset: pending.Last, Duplicated: pending.Duplicate, Overlap: pending.Overlap.Text()}, pending.Wait(ctx)
		}, nil
	}
	if !errors.Is(err, arrowbatch.ErrTooLarge) || isAtomic(info) || n == 1 {
		return nil, s.writer.writes.nodes.redirect(s.bucket, err)
	}
	var halves [2]durable
	for i := range int64(2) {
		from, to := n*i/2, n*(i+1)/2
		halves[i], err = s.upsert(ctx, rows.NewSlice(from, to), info.Slice(from, to, n), codec)
		if err != nil && i > 0 && !IsPartlyStored(err) {
			return nil, partlyStored(err)
		}
		if err != nil {
			return nil, err
		}
	}
	return func() (flightrpc.Appended, error) {
		first, firstErr := halves[0]()
		second, err := halves[1]()
		return flightrpc.Appended{FirstOffset: first.FirstOffset, LastOffset: second.LastOffset}, cmp.Or(firstErr, err)
	}, nil
}

// openBucket returns a bucket that the caller must release.
func (s *Writes) openBucket(ctx context.Context, b protocol.Bucket) (*tablethost.Bucket, error) {
	open, err := s.tablets.Bucket(ctx, bucketID(b))
	return open, s.nodes.redirect(b, err)
}

// expedite tells a local bucket that its writer is blocked.
func (s *sink) expedite() {
	if s.local != nil {
		s.local.Log.Expedite()
	}
}
