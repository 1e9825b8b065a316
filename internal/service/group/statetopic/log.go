package statetopic

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// Log is a partition of an internal topic during one leader epoch.
type Log struct {
	log   *partition.Log
	epoch int32
	topic *Topic
}

var _ runner.PartitionLog = Log{}

// replayAtOnce is how many bytes are read at a time.
const replayAtOnce = 1 << 20

// Replay reads the whole log.
func (l Log) Replay(ctx context.Context, visit func(runner.Entry) error) error {
	o, err := l.awaitHighWatermark(ctx, math.MaxInt64)
	if err != nil {
		return err
	}
	return l.replay(ctx, o, visit)
}

// AwaitCommitted waits until the high watermark has passed the records that are in the log now.
func (l Log) AwaitCommitted(ctx context.Context) error {
	_, err := l.awaitHighWatermark(ctx, l.End())
	return err
}

// ReplayFrom reads from an offset up to the current high watermark, and returns the offset to continue from.
func (l Log) ReplayFrom(ctx context.Context, from int64, visit func(runner.Entry) error) (int64, error) {
	o := l.log.Offsets()
	o.LogStart = max(o.LogStart, from)
	return max(from, o.HighWatermark), l.replay(ctx, o, func(e runner.Entry) error {
		if e.Offset >= o.HighWatermark { // a read may return what was committed since
			return nil
		}
		return visit(e)
	})
}

func (l Log) replay(ctx context.Context, o partition.Offsets, visit func(runner.Entry) error) error {
	var buf []byte
	for next := o.LogStart; next < o.HighWatermark; {
		if err := ctx.Err(); err != nil {
			return context.Cause(ctx)
		}
		read, err := l.log.Read(ctx, next, partition.ReadUncommitted, replayAtOnce, true)
		if err != nil {
			return err
		}
		buf, err = read.Records.AppendTo(buf[:0])
		read.Records.Release()
		if err != nil {
			return err
		}
		after, err := replayBatches(buf, o.LogStart, visit)
		if err != nil {
			return err
		}
		if after <= next {
			return fmt.Errorf("%s: nothing to read at offset %d, below the high watermark %d", l.log, next, o.HighWatermark)
		}
		next = after
	}
	return nil
}

// awaitHighWatermark waits until the high watermark reaches an offset or the log end. A new leader's is behind records that its
// predecessor has acknowledged.
func (l Log) awaitHighWatermark(ctx context.Context, offset int64) (partition.Offsets, error) {
	w := partition.NewWaker()
	l.log.Watch(w)
	defer l.log.Unwatch(w)
	for {
		o := l.log.Offsets()
		switch {
		case o.HighWatermark >= min(offset, o.LogEnd):
			return o, nil
		case !l.Leading():
			return o, partition.ErrNotLeader
		case l.log.Failed() != nil:
			return o, l.log.Failed()
		}
		select {
		case <-w.C():
		case <-ctx.Done():
			return o, context.Cause(ctx)
		}
	}
}

// replayBatches visits the records of batches from an offset on, and returns the next offset.
func replayBatches(b []byte, from int64, visit func(runner.Entry) error) (next int64, err error) {
	for len(b) > 0 {
		one, rest, err := batch.Next(b)
		if err != nil {
			return next, err
		}
		if err := one.VerifyCRC(); err != nil {
			return next, fmt.Errorf("offset %d: %w", one.BaseOffset(), err)
		}
		if err := replayBatch(one, from, visit); err != nil {
			return next, err
		}
		next, b = one.NextOffset(), rest
	}
	return next, nil
}

func replayBatch(b batch.Batch, from int64, visit func(runner.Entry) error) error {
	control, ok, err := b.Control()
	switch {
	case err != nil:
		return fmt.Errorf("offset %d: %w", b.BaseOffset(), err)
	case ok:
		marker := runner.AbortMarker
		if control.Type == batch.Commit {
			marker = runner.CommitMarker
		}
		return visit(runner.Entry{Offset: b.BaseOffset(), ProducerID: b.ProducerID(), Marker: marker})
	}
	producer := int64(-1)
	if b.Attributes().Transactional() {
		producer = b.ProducerID()
	}
	records := b.Records(batch.Limits{})
	defer records.Close()
	for records.Next() {
		r := records.Record()
		if r.Offset < from {
			continue
		}
		if err := visit(runner.Entry{Offset: r.Offset, Key: r.Key, Value: r.Value, ProducerID: producer}); err != nil {
			return err
		}
	}
	return records.Err()
}

// Append writes one batch.
func (l Log) Append(ctx context.Context, ms int64, records []runner.KeyValue) (runner.Pending, error) {
	return l.append(ctx, ms, records, batch.BuilderOptions{}, partition.AppendOptions{})
}

// Carry writes a batch of one record, which may be larger than max.message.bytes now allows.
func (l Log) Carry(ctx context.Context, ms int64, record runner.KeyValue) (runner.Pending, error) {
	return l.append(ctx, ms, []runner.KeyValue{record}, batch.BuilderOptions{}, partition.AppendOptions{AnySize: true})
}

// AppendAtomic writes one batch of any size. Outside a transaction it is accepted when the disk is low, so that
// transactions still end and consumers still rebalance.
func (l Log) AppendAtomic(ctx context.Context, ms int64, records []runner.KeyValue, t *runner.Transaction) (runner.Pending, error) {
	if t == nil {
		return l.append(ctx, ms, records, batch.BuilderOptions{}, partition.AppendOptions{AnySize: true, UseReserve: true})
	}
	header := batch.BuilderOptions{HasProducer: true, ProducerID: t.ProducerID, ProducerEpoch: t.ProducerEpoch, Transactional: true}
	return l.append(ctx, ms, records, header, partition.AppendOptions{AnySize: true, Verify: true, Guard: partition.Guard(t.Guard)})
}

// StartVerification returns the guard for a transaction's batch, or 0 if the transaction is open in this log.
func (l Log) StartVerification(t runner.Transaction, epochBump bool) (uint64, error) {
	guard, err := l.log.StartVerification(batch.Header{ProducerID: t.ProducerID, ProducerEpoch: t.ProducerEpoch}, epochBump)
	return uint64(guard), err
}

// AppendMarker ends a transaction.
func (l Log) AppendMarker(ctx context.Context, m runner.EndMarker) (runner.Pending, error) {
	a, err := l.log.AppendMarker(ctx, partition.Marker(m), l.epoch)
	if err != nil {
		return nil, coordinatorError(err)
	}
	return a, nil
}

// OnDisk reports whether the partition is on local disks. Otherwise it is in the object store.
func (l Log) OnDisk() bool { return l.log.OnDisk() }

// LeaderEpoch is the epoch in which the log was opened.
func (l Log) LeaderEpoch() int32 { return l.epoch }

// Leading reports whether this node still leads in that epoch.
func (l Log) Leading() bool { return l.log.LeadsIn(l.epoch) }

// CheckLeader implements runner.PartitionLog.
func (l Log) CheckLeader() (wait func(context.Context) error) {
	return l.topic.Leaders.Check(l.log, l.epoch, func(ctx context.Context) (runner.Pending, error) {
		return l.AppendAtomic(ctx, l.topic.Env.Now().UnixMilli(), []runner.KeyValue{{Key: l.topic.UnusedKey}}, nil)
	})
}

func (l Log) append(ctx context.Context, ms int64, records []runner.KeyValue, header batch.BuilderOptions, o partition.AppendOptions,
) (runner.Pending, error) {
	o.Acks, o.ProduceVersion, o.Coordinator, o.LeaderEpoch = -1, -1, true, l.epoch
	b := batch.NewBuilder(header)
	for _, r := range records {
		b.Add(ms, r.Key, r.Value)
	}
	built, err := b.Build()
	if err != nil {
		return nil, err
	}
	a, err := l.log.Append(ctx, built, o)
	if err != nil {
		return nil, coordinatorError(err)
	}
	return a, nil
}

// coordinatorError translates the failure of an append into the coordinator's errors.
func coordinatorError(err error) error {
	var invalid *batch.ValidationError
	var storage *partition.StorageError
	switch {
	case errors.Is(err, partition.ErrInvalidProducerEpoch), errors.Is(err, partition.ErrInvalidTxnState),
		errors.Is(err, partition.ErrOutOfOrderSequence), errors.Is(err, partition.ErrCoordinatorFenced):
		return err
	case errors.Is(err, partition.ErrNotEnoughReplicas): // not wrapped: its code is for producers
		return fmt.Errorf("%w: %s", coordinator.ErrNotAvailable, err.Error())
	case errors.As(err, &invalid) && (invalid.Kind == batch.TooLarge || invalid.Kind == batch.ListTooLarge):
		return fmt.Errorf("%w: %w", coordinator.ErrRecordTooLarge, err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return fmt.Errorf("%w: %w", coordinator.ErrNotAvailable, err)
	case errors.As(err, &storage) && !storage.Final:
		return fmt.Errorf("%w: %w", coordinator.ErrNotCoordinator, err)
	}
	return fmt.Errorf("%w: %w: %w", coordinator.ErrNotCoordinator, runner.ErrEnded, err)
}

// MaxBatchBytes is the topic's max.message.bytes.
func (l Log) MaxBatchBytes() int { return int(l.log.Config().MaxMessageBytes) }

// Empty reports whether the log holds nothing.
func (l Log) Empty() bool {
	o := l.log.Offsets()
	return o.LogStart == o.LogEnd
}

// End is the log end.
func (l Log) End() int64 { return l.log.Offsets().LogEnd }

// Trim moves the log start up.
func (l Log) Trim(offset int64) error {
	_, err := l.log.Trim(offset)
	return err
}
