package logtablet

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/kafka/producer"
)

// maxGap bounds the fillers of one [Tablet.SkipTo] to 65,536.
const maxGap = math.MaxInt32 << 16

// kafkaState is what the tablet of an object topic knows of its Kafka batches, those in flight included. Release 0.3.0 reads
// neither these batches nor a snapshot with this state, so the callers of the methods that create it check the metadata level.
type kafkaState struct {
	producers *producer.State
	aborted   AbortedTxns
	ceiling   int64 // of the last batch; -1 before the first
	gapsBelow int64 // from here on, every offset has a record outside any transaction
	// compaction is saved together with the aborted transactions that it leaves.
	compaction Compaction
	// edits counts the changes that no batch shows, and savedEdits those that the stored snapshot has.
	edits, savedEdits int
}

// kafkaLocked returns the Kafka state. It begins with the writers of the batches that were stored as Arrow.
func (t *Tablet) kafkaLocked() *kafkaState {
	if t.kafka != nil {
		return t.kafka
	}
	t.kafka = &kafkaState{producers: producer.NewState(), ceiling: -1}
	for _, w := range t.writers {
		id, epoch := SplitWriterID(w.id)
		for _, e := range w.batches {
			t.kafka.producers.Remember(id, epoch, e.sequence, producer.Batch{
				OffsetDelta: e.delta, LastOffset: e.base + int64(e.delta), Timestamp: e.timestamp,
			})
		}
	}
	clear(t.writers)
	return t.kafka
}

// TakesKafka reports whether the tablet has begun to store Kafka batches. From then on it refuses Arrow batches.
func (t *Tablet) TakesKafka() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.kafka != nil
}

// Ceiling returns a timestamp that no record exceeds, in ms since 1970. It is false before the first Kafka batch.
func (t *Tablet) Ceiling() (int64, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kafka == nil {
		return -1, false
	}
	return t.kafka.ceiling, t.kafka.ceiling >= 0
}

// GapsBelow returns the offset from which every offset has a record that belongs to no transaction.
func (t *Tablet) GapsBelow() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kafka == nil {
		return 0
	}
	return t.kafka.gapsBelow
}

// edit makes a change that no batch shows, and returns when a snapshot has it.
func (t *Tablet) edit(ctx context.Context, change func(*kafkaState) (changed bool)) error {
	t.mu.Lock()
	k := t.kafkaLocked()
	if change(k) {
		k.edits++
	}
	saved := k.edits == k.savedEdits
	t.mu.Unlock()
	if saved {
		return nil
	}
	return t.Snapshot(ctx)
}

// KafkaOptions say who wrote a Kafka batch, and what is checked.
type KafkaOptions struct {
	Origin producer.Origin
	// Verify refuses a batch that would open a transaction unless Guard is from [Tablet.StartVerification] and still valid.
	Verify bool
	Guard  uint64
	// FromStart refuses a data batch with [ErrUnknownProducer] if its sequence is above 0 and the tablet does not know its producer.
	FromStart bool
	// EpochBumped says that a marker's producer epoch is above that of its transaction.
	EpochBumped bool
	// OpenedBelow is a marker's limit for [producer.State.CheckOpenedBelow].
	OpenedBelow int64
	// Monotonic refuses a data batch whose records are all older than a stored one with [ErrBeforeCeiling].
	Monotonic bool
	// MinCeiling is the ceiling of the Arrow batches before this one.
	MinCeiling int64
}

// SubmitKafka is [Tablet.Submit] for a validated Kafka batch, which it copies. The outcome's Timestamp is the largest of the batch.
// Refusals by the producer's state are the errors of [producer.State].
func (t *Tablet) SubmitKafka(ctx context.Context, b batch.Batch, o KafkaOptions) (*Pending, error) {
	return t.submitKafka(ctx, b, func(k *kafkaState, body batch.Batch) (*Pending, error) {
		body.SetBaseOffset(t.LogEnd())
		body.SetLeaderEpoch(t.o.LeaderEpoch)
		first, duplicate, err := k.check(body, o)
		if duplicate {
			t.o.Counters.Duplicates.Add(1)
			// A durable original stays in the log, whoever leads it now. With a barrier, a producer whose timeout is shorter than
			// a write to the store would retry for ever.
			original := t.pending(first.LastOffset + 1)
			original.Batches = []Appended{{First: first.FirstOffset(), Last: first.LastOffset, Timestamp: first.Timestamp, Duplicate: true}}
			return original, nil
		}
		if err != nil {
			return nil, err
		}
		ceiling := max(k.ceiling, o.MinCeiling)
		if o.Monotonic && !body.Attributes().Control() && body.MaxTimestamp() < ceiling && t.LogStart() < t.LogEnd() {
			return nil, fmt.Errorf("%w: its timestamp is %d, and a stored record has %d", ErrBeforeCeiling, body.MaxTimestamp(), ceiling)
		}
		k.ceiling = ceiling
		return nil, nil
	}, t.clock)
}

// CopyKafka appends verified batches of another log at their own offsets, as a follower does. They keep their leader epochs, and
// their sequences are not checked. Their commit time is committedMs, since 1970, but neither in the future nor before that of an
// earlier batch. One caller copies at a time. The result has the outcome of the last batch; after an error, some may be in the log.
func (t *Tablet) CopyKafka(ctx context.Context, committedMs int64, batches ...batch.Batch) (*Pending, error) {
	if len(batches) == 0 {
		return nil, fmt.Errorf("%w: no batches", ErrInvalid)
	}
	commitTime := func() int64 { return max(t.maxTimestamp, min(committedMs, t.clock())) }
	var last *Pending
	for _, b := range batches {
		if b.NextOffset()-t.LogEnd() > math.MaxInt32 {
			if _, err := t.SkipTo(ctx, b.BaseOffset()); err != nil {
				return nil, err
			}
		}
		admit := func(k *kafkaState, body batch.Batch) (*Pending, error) {
			_, _, err := k.check(body, KafkaOptions{Origin: producer.Replication})
			return nil, err
		}
		var err error
		if last, err = t.submitKafka(ctx, b, admit, commitTime); err != nil {
			return nil, err
		}
	}
	return last, nil
}

// submitKafka appends a copy of b unless admit returns an outcome or an error. admit and commitTime run under the lock.
func (t *Tablet) submitKafka(ctx context.Context, b batch.Batch, admit func(*kafkaState, batch.Batch) (*Pending, error),
	commitTime func() int64,
) (*Pending, error) {
	stored, err := arrowbatch.WrapKafka(arrowbatch.Header{}, 0, b)
	if err != nil {
		return nil, err
	}
	admission, err := t.o.Engine.Admit(ctx, 1, len(stored))
	if err != nil {
		return nil, translate(err)
	}
	defer admission.Release()

	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.writable(); err != nil {
		return nil, err
	}
	k, body := t.kafkaLocked(), batch.Batch(stored.Kafka())
	if outcome, err := admit(k, body); outcome != nil || err != nil {
		return outcome, err
	}
	end := t.LogEnd()
	if body.BaseOffset() < end || body.NextOffset() <= body.BaseOffset() || body.NextOffset()-end > math.MaxInt32 {
		return nil, fmt.Errorf("%w: offsets %d to %d at the log end %d", ErrInvalid, body.BaseOffset(), body.LastOffset(), end)
	}
	h := arrowbatch.Header{BaseOffset: end, Rows: int32(body.NextOffset() - end), Timestamp: commitTime(), LeaderEpoch: t.o.LeaderEpoch}
	stored.SealKafka(h, max(k.ceiling, body.MaxTimestamp(), 0))
	ack, err := t.submitLocked(admission, stored)
	if err != nil {
		return nil, err
	}
	t.o.Counters.AppendedRows.Add(int64(body.Count()))
	return &Pending{Batches: []Appended{{First: body.BaseOffset(), Last: body.LastOffset(), Timestamp: body.MaxTimestamp()}}, ack: ack}, nil
}

// SkipTo leaves the offsets from the log end up to offset unused. The result is done when the log is durable up to there.
func (t *Tablet) SkipTo(ctx context.Context, offset int64) (*Pending, error) {
	if offset-t.LogEnd() > maxGap {
		return nil, fmt.Errorf("%w: offset %d is more than %d above the log end", ErrInvalid, offset, int64(maxGap))
	}
	for t.LogEnd() < offset {
		if err := t.fill(ctx, offset); err != nil {
			return nil, err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pending(offset), nil
}

// fill appends one filler that ends at or before offset.
func (t *Tablet) fill(ctx context.Context, offset int64) error {
	filler, err := arrowbatch.WrapKafka(arrowbatch.Header{}, 0, nil)
	if err != nil {
		return err
	}
	admission, err := t.o.Engine.Admit(ctx, 1, len(filler))
	if err != nil {
		return translate(err)
	}
	defer admission.Release()

	t.mu.Lock()
	defer t.mu.Unlock()
	end := t.LogEnd()
	if err := t.writable(); err != nil || end >= offset {
		return err
	}
	h := arrowbatch.Header{BaseOffset: end, Rows: int32(min(offset-end, math.MaxInt32)), Timestamp: t.maxTimestamp, LeaderEpoch: t.o.LeaderEpoch}
	filler.SealKafka(h, max(t.kafkaLocked().ceiling, 0))
	_, err = t.submitLocked(admission, filler)
	return err
}

// check decides on a batch that has its offsets. For a duplicate it returns the first copy.
func (k *kafkaState) check(b batch.Batch, o KafkaOptions) (first producer.Batch, duplicate bool, err error) {
	h := b.Header()
	if !h.HasProducer() {
		return first, false, nil
	}
	if h.IsControl() {
		control, found, err := b.Control()
		if err != nil || !found || !control.EndsTransaction() || o.Origin == producer.Replication {
			return first, false, err
		}
		return first, false, cmp.Or(k.producers.CheckMarker(&h, control, o.EpochBumped), k.producers.CheckOpenedBelow(h.ProducerID, o.OpenedBelow))
	}
	first, duplicate, err = k.producers.Check(&h, o.Origin)
	if o.Verify && !duplicate {
		err = cmp.Or(k.producers.CheckVerified(&h, o.Guard), err)
	}
	if err == nil && o.FromStart && h.BaseSequence > 0 && k.producers.Producers[h.ProducerID] == nil {
		err = ErrUnknownProducer
	}
	return first, duplicate, err
}

// recordKafka accounts for a Kafka batch that is in the log. It does not fail for one that has passed check.
func (t *Tablet) recordKafka(stored arrowbatch.Batch) error {
	k, body := t.kafkaLocked(), batch.Batch(stored.Kafka())
	k.ceiling = stored.Ceiling()
	if h := stored.Header(); len(body) == 0 || body.Count() != h.Rows || body.Attributes().Transactional() || body.Attributes().Control() {
		k.gapsBelow = max(k.gapsBelow, h.End())
	}
	if len(body) == 0 {
		return nil
	}
	ended, closed, err := k.producers.Replay(body)
	if err != nil {
		return fmt.Errorf("%w: the batch at offset %d: %w", ErrDataLoss, body.BaseOffset(), err)
	}
	if e := k.producers.Producers[body.ProducerID()]; e != nil {
		e.LastTimestamp = stored.Header().Timestamp // so that a producer of old records does not expire at once
	}
	if closed {
		k.producers.LastStable(t.HighWatermark(), 0) // releases completed transactions even if nobody reads
	}
	if closed && ended.Aborted {
		k.aborted = append(k.aborted, ended.AbortedTxn)
	}
	return nil
}

// StartVerification returns the guard with which a batch may open a transaction, or 0 if its producer has one open. Guards that
// are not asked for during expiration are dropped.
func (t *Tablet) StartVerification(h batch.Header, epochBump bool, expiration time.Duration) (uint64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.kafkaLocked().producers.StartVerification(&h, epochBump, t.o.Now().UnixMilli(), expiration.Milliseconds())
}

// LastStable returns the offset below which every transaction has a durable marker. It is at most the high watermark.
func (t *Tablet) LastStable() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kafka == nil {
		return t.HighWatermark()
	}
	start := t.LogStart()
	return t.kafka.producers.LastStable(t.HighWatermark(), start)
}

// Producers returns the Kafka producers that have not expired, ordered by id. Their Timestamp is a commit time. It is empty unless
// [Tablet.TakesKafka].
func (t *Tablet) Producers() []producer.RecoveredProducer {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.kafka == nil {
		return nil
	}
	t.kafka.producers.Expire(t.clock(), t.o.WriterTTL.Milliseconds())
	return t.kafka.producers.Recovered()
}

// SetProducers durably replaces the producers with those of the log that was copied up to the log end, which also knows producers
// whose batches are gone.
func (t *Tablet) SetProducers(ctx context.Context, producers []producer.RecoveredProducer) error {
	t.mu.Lock()
	end := t.LogEnd()
	durable := t.pending(end)
	t.mu.Unlock()
	state, err := producer.Restore(producers, end)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err := durable.Wait(ctx); err != nil { // the new state holds back no transaction whose marker is in flight
		return err
	}
	return t.edit(ctx, func(k *kafkaState) bool {
		// The other log dates a producer by its records. One that writes old records would expire just when it retries.
		now := t.clock()
		for _, e := range state.Producers {
			if now-e.LastTimestamp > t.o.WriterTTL.Milliseconds()/2 {
				e.LastTimestamp = now
			}
		}
		k.producers = state
		return true
	})
}
