package objecttopic

import (
	"context"
	"errors"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
)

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
	pending, err := b.submitKafka(ctx, records, o)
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

// StartVerification is called by [partition.Log.StartVerification].
func (b *tabletBackend) StartVerification(h batch.Header, epochBump bool, expiration time.Duration) (partition.Guard, error) {
	if b.readOnly() {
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
