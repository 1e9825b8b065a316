package objecttopic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
	"weak"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/partition"
	"github.com/tidemark-io/tidemark/stream/catalog"
	"github.com/tidemark-io/tidemark/topicconfig"
)

const (
	callTimeout = 30 * time.Second
	// maxProducerID is the largest that fits beside the epoch in a tablet's writer id.
	maxProducerID = 1<<48 - 1
)

const readOnlyReason = "the topic is the read-only changelog of a table"

var (
	errReadOnly  = policyError(readOnlyReason)
	errNoAppends = invalid(batch.InvalidRecord, errors.New(readOnlyReason)) // a code that no producer retries
)

// policyError is a [partition.ErrPolicy] with a message of its own.
type policyError string

func (e policyError) Error() string { return string(e) }
func (policyError) Unwrap() error   { return partition.ErrPolicy }

// format is how the batches of a tablet appear to Kafka clients.
type format interface {
	// build resets the builder and adds the records of b.
	build(builder *batch.Builder, b arrowbatch.Batch) error
	times(b arrowbatch.Batch) (times, error)
}

// backend is a [partition.Backend] over a tablet, for one leader epoch. It does not own the tablet.
type backend struct {
	log        *partition.Log
	bucket     meta.BucketID
	tablet     *tablet.Tablet
	format     format
	stream     func() catalog.Stream // as metadata has it now
	cache      *readcache.Cache
	now        func() time.Time
	unwatch    func()
	readFailed func(partition.ReadFailed)

	appending    *semaphore.Weighted // orders ceilings as the tablet orders batches
	ceiling      int64
	ceilingKnown bool

	lastRead atomic.Pointer[weak.Pointer[converted]]
	// When a client last asked for the log, and last read records of it, in ns since 1970. Only a changelog has them.
	askedAt, readAt atomic.Int64
}

// open puts a log in front of the backend.
func (b *backend) open(o partition.Options) {
	o.LeaderEpoch = b.tablet.LeaderEpoch()
	b.now, b.readFailed, b.appending = o.Now, o.Events.ReadFailed, semaphore.NewWeighted(1)
	b.log = partition.New(o, b)
	b.unwatch = b.tablet.Watch(b.log.Wake)
}

func (b *backend) readOnly() bool {
	_, writable := b.format.(recordFormat)
	return !writable
}

func invalid(kind batch.Kind, err error) error { return &batch.ValidationError{Kind: kind, Err: err} }

func (b *backend) Append(ctx context.Context, records batch.Batch, _ partition.AppendOptions) (*partition.Append, error) {
	switch {
	case b.readOnly():
		return nil, errNoAppends
	case records.Attributes().Transactional():
		return nil, fmt.Errorf("%w: topics on object storage take no transactions", partition.ErrInvalidTxnState)
	case records.ProducerID() > maxProducerID, records.ProducerID() >= 0 && (records.ProducerEpoch() < 0 || records.BaseSequence() < 0):
		return nil, invalid(batch.InvalidRecord, errors.New("the producer id, epoch or sequence is out of range"))
	}
	if err := b.appending.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer b.appending.Release(1)
	if !b.ceilingKnown {
		var err error
		if b.ceiling, err = b.lastCeiling(ctx); err != nil {
			return nil, b.translate("append", err)
		}
		b.ceilingKnown = true
	}
	appendTime := b.log.Config().MessageTimestampType == topicconfig.LogAppendTime
	nowMs := b.now().UnixMilli()
	if appendTime {
		records.StampAppendTime(nowMs)
	}
	rows, ceiling, err := encodeRecords(ctx, records, b.ceiling, nowMs)
	if err != nil {
		return nil, cmp.Or(ctx.Err(), invalid(batch.TooLarge, err))
	}
	pending, err := b.tablet.Submit(ctx, rows)
	if err != nil {
		return nil, b.translate("append", err)
	}
	placed := pending.Batches[0]
	a := &partition.Append{
		BaseOffset: placed.First, LastOffset: placed.Last, AppendTime: -1, Duplicate: placed.Duplicate,
		LogStart: b.tablet.LogStart(), Pending: future{pending, b},
	}
	if appendTime {
		a.AppendTime = placed.Timestamp
	}
	if !placed.Duplicate {
		b.ceiling = max(ceiling, a.AppendTime)
	}
	return a, nil
}

type future struct {
	*tablet.Pending
	backend *backend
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

// translate maps an error of the tablet. A tablet that closed or failed is opened again, here or elsewhere, so the client
// is sent back to the metadata.
func (b *backend) translate(doing string, err error) error {
	var kind error
	switch {
	case err == nil, errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.Is(err, tablet.ErrClosed), errors.Is(err, tablet.ErrFailed), errors.Is(err, readcache.ErrClosed):
		kind = partition.ErrNotLeader
	case errors.Is(err, tablet.ErrOffsetOutOfRange):
		kind = partition.ErrOffsetOutOfRange
	case errors.Is(err, tablet.ErrOutOfOrderSequence):
		kind = partition.ErrOutOfOrderSequence
	case errors.Is(err, tablet.ErrWriterFenced):
		kind = partition.ErrInvalidProducerEpoch
	default:
		return &partition.StorageError{Topic: b.log.Topic(), Partition: b.log.Index(), Doing: doing, Err: err}
	}
	return fmt.Errorf("%w: %w", kind, err)
}

func (b *backend) Offsets() partition.Offsets {
	start, hw := b.tablet.LogStart(), b.tablet.HighWatermark()
	return partition.Offsets{LogStart: start, LastStable: hw, HighWatermark: hw, LogEnd: b.tablet.LogEnd(), LeaderEpoch: b.tablet.LeaderEpoch()}
}

func (b *backend) EndOffsetForEpoch(requested int32) (epoch int32, end int64) {
	if requested < 0 || requested > b.tablet.LeaderEpoch() {
		return -1, -1
	}
	epoch = requested
	for _, e := range b.stream().Epochs {
		if e.Epoch > int64(requested) {
			return epoch, max(e.Start, b.tablet.LogStart())
		}
		epoch = int32(e.Epoch)
	}
	return requested, b.tablet.LogEnd()
}

func (b *backend) Trim(offset int64) (int64, error) {
	if b.readOnly() {
		return -1, errReadOnly
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if err := b.tablet.Trim(ctx, offset); err != nil {
		return -1, b.translate("delete records", err)
	}
	b.log.Wake()
	return b.tablet.LogStart(), nil
}

// retain applies the topic's retention. A changelog follows that of its table.
func (b *backend) retain(ctx context.Context) error {
	c := b.log.Config()
	if b.readOnly() || !c.CleanupPolicy.Deletes() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if c.RetentionMs == 0 || c.RetentionBytes == 0 { // which a tablet takes for no limit
		if end := b.tablet.HighWatermark(); end > b.tablet.LogStart() { // any trim costs a write
			return b.tablet.Trim(ctx, end)
		}
		return nil
	}
	r := tablet.Retention{Bytes: c.RetentionBytes}
	if c.RetentionMs < b.now().UnixMilli() { // a longer one expires nothing, and may overflow
		r.Age = time.Duration(c.RetentionMs) * time.Millisecond
	}
	return b.tablet.Retain(ctx, r)
}

func (b *backend) Producers() (producers []partition.Producer) {
	if b.readOnly() {
		return nil
	}
	for _, w := range b.tablet.Writers() {
		id, epoch := tablet.SplitWriterID(w.ID)
		producers = append(producers, partition.Producer{
			ID: id, Epoch: epoch, LastSequence: w.LastSequence, LastTimestamp: w.LastTimestamp, CoordinatorEpoch: -1, TxnStart: -1,
		})
	}
	return producers
}

func (b *backend) Size() int64 { return b.tablet.Size() }

// Failed is nil: a tablet that fails is replaced, together with this backend.
func (b *backend) Failed() error { return nil }

// SetConfig does nothing, since settings are read from the log.
func (b *backend) SetConfig(topicconfig.Config) {}

func (b *backend) Close() error {
	b.unwatch()
	return nil
}
