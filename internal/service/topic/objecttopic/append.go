package objecttopic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// maxProducerID is the largest that fits beside the epoch in the writer id of an Arrow batch.
const maxProducerID = 1<<48 - 1

var errNoTransactions = fmt.Errorf("%w: topics on object storage take no transactions until every node runs 0.4.0", partition.ErrInvalidTxnState)

// kafkaForm reports whether batches are stored as they came. Otherwise they become Arrow batches, which release 0.3.0 can read.
func (b *tabletBackend) kafkaForm() bool {
	return !b.readOnly() && (b.level() >= meta.LevelRelease040 || b.tablet.TakesKafka())
}

func (b *tabletBackend) Append(ctx context.Context, records batch.Batch, o partition.AppendOptions) (*partition.Append, error) {
	switch {
	case b.readOnly():
		return nil, errNoAppends
	case o.Coordinator && o.LeaderEpoch != b.tablet.LeaderEpoch():
		return nil, partition.ErrNotLeader
	}
	if err := b.appending.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer b.appending.Release(1)
	if _, kept := b.tablet.Ceiling(); !kept && !b.ceilingKnown {
		var err error
		if b.ceiling, err = b.ceilingBefore(ctx, b.tablet.HighWatermark()); err != nil {
			return nil, b.translate("append", err)
		}
		b.ceilingKnown = true
	}
	appendTime := b.log.Config().MessageTimestampType == topicconfig.LogAppendTime
	if appendTime {
		records.StampAppendTime(b.now().UnixMilli())
	}
	var pending *logtablet.Pending
	var err error
	if b.kafkaForm() {
		pending, err = b.submitKafka(ctx, records, o)
	} else {
		pending, err = b.submitArrow(ctx, records)
	}
	if err != nil {
		return nil, err
	}
	placed := pending.Batches[0]
	a := &partition.Append{
		BaseOffset: placed.First, LastOffset: placed.Last, AppendTime: -1, Duplicate: placed.Duplicate,
		LogStart: b.tablet.LogStart(), Pending: future{pending, b},
	}
	if appendTime {
		a.AppendTime = placed.Timestamp
	}
	return a, nil
}

func (b *tabletBackend) submitKafka(ctx context.Context, records batch.Batch, o partition.AppendOptions) (*logtablet.Pending, error) {
	c := b.log.Config()
	options := logtablet.KafkaOptions{
		Verify: o.Verify, Guard: uint64(o.Guard), EpochBumped: o.EpochBumped(), OpenedBelow: o.OpenedBelow(),
		MinCeiling: b.ceiling, FromStart: !o.Coordinator,
		Monotonic: c.DeliveryMode == topicconfig.DeliveryScheduled && c.DeliveryScheduleMonotonic,
	}
	if o.Coordinator {
		options.Origin = producer.Coordinator
	}
	pending, err := b.tablet.SubmitKafka(ctx, records, options)
	if errors.Is(err, logtablet.ErrUnknownProducer) {
		if b.hasProxies != nil && b.hasProxies() && !b.refused.isRetry(records.Header()) {
			return nil, errMayOvertake
		}
		options.FromStart = false
		pending, err = b.tablet.SubmitKafka(ctx, records, options)
	}
	switch {
	case errors.Is(err, arrowbatch.ErrTooLarge):
		return nil, invalid(batch.TooLarge, err)
	case errors.Is(err, logtablet.ErrBeforeCeiling):
		return nil, invalid(batch.InvalidTimestamp, err)
	case errors.Is(err, partition.ErrOutOfOrderSequence), errors.Is(err, partition.ErrInvalidProducerEpoch),
		errors.Is(err, partition.ErrInvalidTxnState), errors.Is(err, partition.ErrCoordinatorFenced):
		return nil, err
	}
	return pending, b.translate("append", err)
}

func (b *tabletBackend) submitArrow(ctx context.Context, records batch.Batch) (*logtablet.Pending, error) {
	switch {
	case records.Attributes().Control(): // of a transaction whose records were refused
		return &logtablet.Pending{Batches: []logtablet.Appended{{First: -1, Last: -1, Timestamp: -1}}}, nil
	case records.Attributes().Transactional():
		return nil, errNoTransactions
	case records.ProducerID() > maxProducerID, records.ProducerID() >= 0 && (records.ProducerEpoch() < 0 || records.BaseSequence() < 0):
		return nil, invalid(batch.InvalidRecord, errors.New("the producer id, epoch or sequence is out of range"))
	}
	rows, ceiling, err := encodeRecords(ctx, records, b.ceiling, b.now().UnixMilli())
	if err != nil {
		return nil, cmp.Or(ctx.Err(), invalid(batch.TooLarge, err))
	}
	pending, err := b.tablet.Submit(ctx, rows)
	if err != nil {
		return nil, b.translate("append", err)
	}
	if placed := pending.Batches[0]; !placed.Duplicate {
		b.ceiling = ceiling
		if records.Attributes().LogAppendTime() {
			b.ceiling = max(ceiling, placed.Timestamp)
		}
	}
	return pending, nil
}

// StartVerification is called by [partition.Log.StartVerification].
func (b *tabletBackend) StartVerification(h batch.Header, epochBump bool, expiration time.Duration) (partition.Guard, error) {
	if !b.kafkaForm() {
		return 0, nil // the append is refused
	}
	guard, err := b.tablet.StartVerification(h, epochBump, expiration)
	return partition.Guard(guard), err
}

type future struct {
	*logtablet.Pending
	backend *tabletBackend
}

func (f future) Err() error {
	select {
	case <-f.Done():
		return f.backend.translate("append", f.Pending.Err())
	default:
		return nil
	}
}

// Expedite is called by [partition.Append.Expedite].
func (f future) Expedite() { f.backend.tablet.Expedite() }
