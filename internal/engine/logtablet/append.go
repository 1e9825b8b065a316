package logtablet

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// Appended is the outcome of one batch.
type Appended struct {
	// First and Last are the offsets of its first and last row.
	First, Last int64
	// Timestamp is the commit time in ms since 1970.
	Timestamp int64
	// Duplicate means that nothing was appended: the other fields describe the original append.
	Duplicate bool
	// Overlap is set, with Duplicate, for a batch that does not begin after these stored positions of its source.
	Overlap *arrowbatch.Source
}

// Pending is an append whose offsets are assigned but which may not be durable yet.
type Pending struct {
	Batches []Appended

	ack *stream.Ack // nil if the outcome is in err
	err error
	one [1]Appended // the memory of Batches, if there is only one
}

var alreadyDone = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Done is closed when all batches, and the originals of duplicates, are durable, or the tablet has failed.
func (p *Pending) Done() <-chan struct{} {
	if p.ack == nil {
		return alreadyDone
	}
	return p.ack.Done()
}

// Err is valid after Done: nil if the batches are durable, otherwise an [ErrFailed] or [ErrClosed].
func (p *Pending) Err() error {
	if p.ack == nil {
		return p.err
	}
	return translate(p.ack.Err())
}

// Wait waits for Done and returns Err. If ctx ends first, the append continues.
func (p *Pending) Wait(ctx context.Context) error {
	select {
	case <-p.Done():
		return p.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Submit checks batches, assigns them consecutive offsets and hands them to the stream. It waits only for memory. One
// refused batch refuses the call. The tablet stamps the batches in place and keeps them: the caller must not change or
// submit them again.
func (t *Tablet) Submit(ctx context.Context, batches ...arrowbatch.Batch) (*Pending, error) {
	return t.submit(ctx, Expectation{}, 0, batches)
}

// SubmitLingering is [Tablet.Submit] for batches that may wait for the writer's next one; see [stream.Admission.Linger].
func (t *Tablet) SubmitLingering(ctx context.Context, linger time.Duration, batches ...arrowbatch.Batch) (*Pending, error) {
	return t.submit(ctx, Expectation{}, linger, batches)
}

// SubmitAt is [Tablet.Submit], but fails with an [*OffsetError] if a new batch would get another offset than the expected one.
func (t *Tablet) SubmitAt(ctx context.Context, expected Expectation, batches ...arrowbatch.Batch) (*Pending, error) {
	return t.submit(ctx, expected, 0, batches)
}

func (t *Tablet) submit(ctx context.Context, expected Expectation, linger time.Duration, batches []arrowbatch.Batch) (*Pending, error) {
	if len(batches) == 0 {
		return nil, fmt.Errorf("%w: no batches", ErrInvalid)
	}
	size := 0
	for i, b := range batches {
		if err := t.validate(b); err != nil {
			return nil, fmt.Errorf("batch %d: %w", i, err)
		}
		size += len(b)
	}
	admission, err := t.o.Engine.Admit(ctx, len(batches), size)
	if err != nil {
		return nil, translate(err)
	}
	defer admission.Release()
	admission.Linger(linger)

	t.mu.Lock()
	defer t.mu.Unlock()
	pending := &Pending{}
	outcomes, err := t.plan(pending.one[:0], batches)
	if err != nil {
		return nil, err
	}
	if err := expected.check(batches, outcomes); err != nil {
		return nil, err
	}
	var last *stream.Ack
	for i, b := range batches {
		if outcomes[i].Duplicate {
			t.o.Counters.Duplicates.Add(1)
			continue
		}
		b.Stamp(outcomes[i].First, outcomes[i].Timestamp, t.o.LeaderEpoch)
		if last, err = t.submitLocked(admission, b); err != nil {
			return nil, err
		}
		t.o.Counters.AppendedRows.Add(int64(b.Header().Rows))
	}
	if last == nil {
		return t.barrier(outcomes...), nil
	}
	pending.Batches, pending.ack = outcomes, last
	return pending, nil
}

// submitLocked hands a stamped batch to the stream, and accounts for it.
func (t *Tablet) submitLocked(admission *stream.Admission, b arrowbatch.Batch) (*stream.Ack, error) {
	h := b.Header()
	ack, err := t.stream.Submit(admission, h.Rows, b)
	if err != nil {
		return nil, translate(err)
	}
	t.last = ack
	t.verified.add(h.BaseOffset, b)
	t.o.Counters.AppendedBytes.Add(int64(len(b)))
	return ack, t.record(b)
}

// Expedite says that a writer is blocked until its batches are durable; see [stream.Stream.Expedite].
func (t *Tablet) Expedite() { t.stream.Expedite() }

func (t *Tablet) validate(b arrowbatch.Batch) error {
	if err := b.Verify(); err != nil {
		return err
	}
	h := b.Header()
	schema := t.o.Schema(h.SchemaID)
	switch {
	case h.Rows == 0:
		return fmt.Errorf("%w: the batch has no rows", ErrInvalid)
	case schema == nil:
		return fmt.Errorf("%w: unknown schema id %d", ErrInvalid, h.SchemaID)
	case b.AppendOnly() == t.o.Changelog:
		return fmt.Errorf("%w: a batch has change types if and only if its table has a primary key", ErrInvalid)
	}
	return b.Check(schema)
}

func (t *Tablet) writable() error {
	if t.closed {
		return ErrClosed
	}
	return t.Err()
}

// plan decides the outcome of each batch and changes nothing. It returns them in the memory of an empty slice, if that has room.
func (t *Tablet) plan(outcomes []Appended, batches []arrowbatch.Batch) ([]Appended, error) {
	if err := t.writable(); err != nil {
		return nil, err
	}
	if t.kafka != nil { // the writer checked just before the first Kafka batch
		return nil, fmt.Errorf("%w for Arrow batches", ErrClosed)
	}
	outcomes = slices.Grow(outcomes, len(batches))[:len(batches)]
	planned := map[int64]window{}
	next, now := t.LogEnd(), t.clock()
	for i, b := range batches {
		h := b.Header()
		source := b.Source()
		h.BaseOffset, h.Timestamp = next, t.commitTimeLocked(source, now)
		if source != nil && len(batches) > 1 {
			return nil, fmt.Errorf("%w: a batch with a source is submitted alone", ErrInvalid)
		}
		overlap, err := t.overlapLocked(source)
		if err != nil {
			return nil, err
		}
		if overlap != nil {
			return []Appended{overlapping(next, overlap)}, nil
		}
		if h.WriterID >= 0 {
			w, ok := planned[producerOf(h.WriterID)]
			if !ok {
				w = t.writers[producerOf(h.WriterID)]
			}
			first, err := t.check(w, h)
			if err != nil {
				return nil, err
			}
			if first != nil {
				outcomes[i] = *first
				continue
			}
			planned[producerOf(h.WriterID)] = t.extend(w, h)
		}
		outcomes[i], next = Appended{First: next, Last: h.End() - 1, Timestamp: h.Timestamp}, h.End()
	}
	if next > t.LogEnd() {
		return outcomes, t.CheckUnsealed()
	}
	return outcomes, nil
}

// clock returns the commit time of a new batch, which never decreases along the log.
func (t *Tablet) clock() int64 { return max(t.maxTimestamp, t.o.Now().UnixMilli()) }

// record accounts for a batch that is in the log.
func (t *Tablet) record(b arrowbatch.Batch) error {
	h := b.Header()
	if h.Timestamp > t.maxTimestamp { // so a clock has reached the former one
		t.maxTimestamp = h.Timestamp
		t.sightings = nil
	}
	if h.BaseOffset == 0 { // so that retention need not read the batch for its time
		t.oldest.offset = 0
		t.oldest.end = h.End()
		t.oldest.timestamp = h.Timestamp
	}
	t.sizes.add(h.End(), countedBytes(b))
	if b.IsKafka() {
		return t.recordKafka(b)
	}
	source := b.Source()
	if source == nil {
		t.unsourced.add(h)
	}
	t.sources.advance(source)
	t.remember(h)
	return nil
}

func (t *Tablet) remember(h arrowbatch.Header) {
	if id := producerOf(h.WriterID); h.WriterID >= 0 && h.BaseOffset >= t.o.InheritedEnd {
		t.writers[id] = t.extend(t.writers[id], h)
	}
}

// pending returns a handle that is done when the log is durable up to end. The stream acknowledges in order.
func (t *Tablet) pending(end int64) *Pending {
	if t.HighWatermark() >= end {
		return &Pending{}
	}
	return &Pending{ack: t.last, err: ErrFailed}
}

// barrier returns the handle of a request that appends nothing. Its outcome was decided from this node's state, which is
// stale if another node has taken the bucket over, so it too is acknowledged only after a write to the fenced WAL.
func (t *Tablet) barrier(outcomes ...Appended) *Pending {
	ack, err := t.stream.Barrier()
	return &Pending{Batches: outcomes, ack: ack, err: translate(err)}
}

// Duplicate checks a sequence number before its changelog batch is built. It returns the first outcome of a batch that
// was seen before, and nil for a new one.
func (t *Tablet) Duplicate(writerID int64, sequence int32) (*Pending, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.writable(); err != nil || writerID < 0 {
		return nil, err
	}
	h := arrowbatch.Header{BaseOffset: t.LogEnd(), Timestamp: t.clock(), WriterID: writerID, Sequence: sequence}
	first, err := t.check(t.writers[producerOf(writerID)], h)
	if first == nil {
		return nil, err
	}
	t.o.Counters.Duplicates.Add(1)
	return t.barrier(*first), nil
}

// Skip uses up the sequence number of a write that passed [Tablet.Duplicate] and changed no row. The result is done when
// everything before it is durable and this node has proved that it still leads the bucket. The log has no trace of it, so
// after a reopen the writer may jump ahead once.
func (t *Tablet) Skip(writerID int64, sequence int32) *Pending {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := arrowbatch.Header{BaseOffset: t.LogEnd(), Timestamp: t.clock(), WriterID: writerID, Sequence: sequence}
	t.remember(h)
	return t.barrier(Appended{First: h.BaseOffset, Last: h.BaseOffset - 1, Timestamp: h.Timestamp})
}
