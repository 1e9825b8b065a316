package objecttopic

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
	"weak"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/readcache"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
)

const callTimeout = 30 * time.Second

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
	// build resets the builder and adds the records of an Arrow batch.
	build(builder *batch.Builder, b arrowbatch.Batch) error
	// ceiling returns a timestamp that no record up to the end of b exceeds.
	ceiling(b arrowbatch.Batch) (int64, error)
}

// tabletBackend is a [partition.Backend] over a tablet, for one leader epoch. It does not own the tablet.
type tabletBackend struct {
	log        *partition.Log
	bucket     meta.BucketID
	tablet     *logtablet.Tablet
	format     format
	continued  *continued              // may be nil
	stream     func() catalog.Stream   // as metadata has it now
	hasProxies func() bool             // see [mayHaveProxies]; may be nil
	mirror     func() partition.Mirror // may be nil
	cache      *readcache.Cache
	now        func() time.Time
	unwatch    func()
	readFailed func(partition.ReadFailed)

	appending    *semaphore.Weighted // orders ceilings as the tablet orders batches
	ceiling      int64               // of the Arrow batches; the tablet keeps that of Kafka batches
	ceilingKnown bool
	refused      refusedBatches // guarded by appending

	delivery  delivery
	cleaning  cleaning
	unexpired unexpired // belongs to retention

	lastRead atomic.Pointer[weak.Pointer[converted]]
	// When a client last asked for the log, and last read records of it, in ns since 1970. Only a changelog has them.
	askedAt, readAt atomic.Int64
}

// open puts a log in front of the backend.
func (b *tabletBackend) open(o partition.Options) {
	o.LeaderEpoch = b.tablet.LeaderEpoch()
	b.now, b.readFailed, b.appending = o.Now, o.Events.ReadFailed, semaphore.NewWeighted(1)
	b.mirror = o.Mirror
	b.delivery.scheduled = o.Config.DeliveryMode == topicconfig.DeliveryScheduled
	b.log = b.continued.newLog(o, b)
	b.unwatch = b.tablet.Watch(b.log.Wake)
}

func (b *tabletBackend) readOnly() bool {
	_, writable := b.format.(recordFormat)
	return !writable
}

func invalid(kind batch.Kind, err error) error { return &batch.ValidationError{Kind: kind, Err: err} }

// translate maps an error of the tablet. A tablet that closed or failed is opened again, here or elsewhere, so the client
// is sent back to the metadata.
func (b *tabletBackend) translate(doing string, err error) error {
	var kind error
	switch {
	case err == nil, errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.Is(err, logtablet.ErrClosed), errors.Is(err, logtablet.ErrFailed), errors.Is(err, readcache.ErrClosed):
		kind = partition.ErrNotLeader
	case errors.Is(err, logtablet.ErrOffsetOutOfRange):
		kind = partition.ErrOffsetOutOfRange
	case errors.Is(err, logtablet.ErrOutOfOrderSequence):
		kind = partition.ErrOutOfOrderSequence
	case errors.Is(err, logtablet.ErrWriterFenced):
		kind = partition.ErrInvalidProducerEpoch
	default:
		return &partition.StorageError{Topic: b.log.Topic(), Partition: b.log.Index(), Doing: doing, Err: err}
	}
	return fmt.Errorf("%w: %w", kind, err)
}

func (b *tabletBackend) Offsets() partition.Offsets {
	o := partition.Offsets{LeaderEpoch: b.tablet.LeaderEpoch()}
	// Each is loaded before those that bound it.
	o.LogStart = b.tablet.LogStart()
	o.LastStable = b.tablet.LastStable()
	o.HighWatermark = b.tablet.HighWatermark()
	o.LogEnd = b.tablet.LogEnd()
	return o
}

func (b *tabletBackend) EndOffsetForEpoch(requested int32) (epoch int32, end int64) {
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

func (b *tabletBackend) Trim(offset int64) (int64, error) {
	if b.readOnly() {
		return -1, errReadOnly
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if b.mirror != nil && b.mirror().State == partition.Mirroring { // it follows the source, one partition after the other
		ctx = storecatalog.SaveTrimsLater(ctx)
	}
	if err := b.tablet.Trim(ctx, offset); err != nil {
		return -1, b.translate("delete records", err)
	}
	b.log.Wake()
	return b.tablet.LogStart(), nil
}

func (b *tabletBackend) Producers() (producers []partition.Producer) {
	if b.readOnly() {
		return nil
	}
	for _, p := range b.tablet.Producers() {
		producers = append(producers, partition.Producer{
			ID: p.ProducerID, Epoch: p.ProducerEpoch, LastSequence: p.LastSequence, LastTimestamp: p.Timestamp,
			CoordinatorEpoch: p.CoordinatorEpoch, TxnStart: p.TxnFirstOffset,
		})
	}
	for _, w := range b.tablet.Writers() {
		id, epoch := logtablet.SplitWriterID(w.ID)
		producers = append(producers, partition.Producer{
			ID: id, Epoch: epoch, LastSequence: w.LastSequence, LastTimestamp: w.LastTimestamp, CoordinatorEpoch: -1, TxnStart: -1,
		})
	}
	return producers
}

// Dense is called by [partition.Log.Dense].
func (b *tabletBackend) Dense(from int64) bool {
	return !b.readOnly() && !b.log.Config().CleanupPolicy.Compacts() && from >= b.tablet.GapsBelow()
}

func (b *tabletBackend) Size() int64 { return b.tablet.Size() }

// Failed is nil: a tablet that fails is replaced, together with this backend.
func (b *tabletBackend) Failed() error { return nil }

func (b *tabletBackend) Close() error {
	b.unwatch()
	return nil
}
