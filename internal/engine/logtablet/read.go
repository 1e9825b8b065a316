package logtablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// Isolation is the bound of a read.
type Isolation uint8

// The isolations. Clients are only ever served at HighWatermark.
const (
	HighWatermark Isolation = iota // durable rows
	LogEnd                         // also rows that a crash could lose
)

// ReadRequest asks for the batches that hold [From, To). To is clamped to the isolation's bound.
type ReadRequest struct {
	From, To int64
	// MaxBytes bounds the stored size of the result, which always has the first batch.
	MaxBytes  int
	Isolation Isolation
	// Fast makes the read fail with [stream.ErrWouldBlock] unless the batches are in memory.
	Fast bool
	// Projection, if set, returns the positions of the wanted columns in a version of the schema.
	Projection func(schemaID int16) []int
}

// ReadResult is the result of [Tablet.Read].
type ReadResult struct {
	// Batches are whole, so the first can start before From and the last end after To. They must not be changed.
	Batches []arrowbatch.Batch
	// Next is the offset after the last batch, or From if there is none.
	Next, LogStart, HighWatermark int64
}

// Read returns verified batches. It stops before a corrupt one, and fails with [ErrDataLoss] if that is the first. From
// outside [log start, log end] is an [ErrOffsetOutOfRange].
func (t *Tablet) Read(ctx context.Context, r ReadRequest) (ReadResult, error) {
	result := ReadResult{Next: r.From, LogStart: t.LogStart(), HighWatermark: t.HighWatermark()}
	end := t.LogEnd()
	fetch := stream.FetchRequest{Start: r.From, End: min(r.To, result.HighWatermark), MaxBytes: r.MaxBytes, Fast: r.Fast}
	if r.Isolation == LogEnd {
		fetch.End, fetch.Bound = min(r.To, end), stream.Appended
	}
	switch err := t.Err(); {
	case err != nil:
		return result, err
	case r.From < result.LogStart || r.From > end:
		return result, OutOfRange(r.From, result.LogStart, result.HighWatermark)
	case r.To < r.From:
		return result, fmt.Errorf("%w: the range from %d to %d is reversed", ErrInvalid, r.From, r.To)
	case r.From >= fetch.End:
		return result, nil
	}
	fetched, err := t.records.Fetch(ctx, fetch)
	if err != nil {
		return result, translate(err)
	}
	result.Batches = slices.Grow(result.Batches, len(fetched.Records))
	for i, record := range fetched.Records {
		b, err := t.load(record, r.Projection)
		if err != nil && i == 0 {
			return result, fmt.Errorf("%w: stream %d at offset %d: %s", ErrDataLoss, t.o.Stream, record.Base, err.Error())
		}
		if err != nil {
			break
		}
		result.Batches, result.Next = append(result.Batches, b), record.End()
		t.o.Counters.ReadBytes.Add(int64(len(b)))
	}
	return result, nil
}

// Locate returns where another node finds the durable batches that hold [from, to); see [stream.Stream.Locate]. The tablet must
// not be from [Follow].
func (t *Tablet) Locate(from, to int64, maxBytes int) (stream.Location, error) {
	if err := t.Err(); err != nil {
		return stream.Location{}, err
	}
	return t.stream.Locate(from, min(to, t.HighWatermark()), maxBytes)
}

func (t *Tablet) load(record format.Record, projection func(int16) []int) (arrowbatch.Batch, error) {
	b := arrowbatch.Batch(record.Payload)
	if err := t.verified.check(record.Base, b); err != nil {
		return nil, err
	}
	h := b.Header()
	if h.BaseOffset != record.Base || h.Rows != record.Count {
		return nil, fmt.Errorf("the batch has offsets %d to %d", h.BaseOffset, h.End())
	}
	if projection == nil {
		return b, nil
	}
	schema := t.o.Schema(h.SchemaID)
	if schema == nil {
		return nil, fmt.Errorf("unknown schema id %d", h.SchemaID)
	}
	return b.Project(schema, projection(h.SchemaID))
}

// WaitPast returns the high watermark once it is above offset or the timeout has passed. It fails when the tablet
// closes or ctx ends.
func (t *Tablet) WaitPast(ctx context.Context, offset int64, timeout time.Duration) (int64, error) {
	ready := func() bool { return t.HighWatermark() > offset || t.records.Err() != nil }
	if timeout > 0 && !ready() {
		wait, wake := context.WithTimeout(ctx, timeout)
		defer wake()
		defer t.Watch(func() {
			if ready() {
				wake()
			}
		})()
		if !ready() {
			<-wait.Done()
		}
	}
	return t.HighWatermark(), cmp.Or(ctx.Err(), t.Err())
}

// OffsetForTimestamp returns the first retained offset whose batch was committed at or after a time in ms since 1970, or
// the high watermark if there is none. A time in the future is an [ErrInvalidTimestamp].
//
// It waits for batches in flight if they may be older than that time: reads up to it and from it would both miss them.
func (t *Tablet) OffsetForTimestamp(ctx context.Context, ms int64) (int64, error) {
	t.mu.Lock()
	now, end := t.clock(), t.LogEnd()
	t.mu.Unlock()
	if ms > now {
		return 0, fmt.Errorf("%w: %d, now is %d", ErrInvalidTimestamp, ms, now)
	}
	for low, high := t.LogStart(), t.HighWatermark(); ; {
		var err error
		if low, err = t.searchTimestamp(ctx, ms, low, high); err != nil || low < high || high >= end {
			return low, err
		}
		if high, err = t.WaitPast(ctx, high, time.Minute); err != nil {
			return 0, err
		}
	}
}

// searchTimestamp is [Tablet.OffsetForTimestamp] among the durable offsets [low, high).
func (t *Tablet) searchTimestamp(ctx context.Context, ms, low, high int64) (int64, error) {
	t.mu.Lock()
	search := timeSearch{wantedMs: ms, lowMs: t.oldest.timestamp, highMs: t.maxTimestamp}
	t.mu.Unlock()
	for low < high {
		h, err := t.probe(ctx, search.next(low, high))
		switch {
		case errors.Is(err, ErrOffsetOutOfRange) && t.LogStart() > low: // trimmed meanwhile
			low = t.LogStart()
		case err != nil:
			return 0, err
		case h.Timestamp >= ms:
			high, search.highMs = h.BaseOffset, h.Timestamp
		default:
			low, search.lowMs = h.End(), h.Timestamp
		}
	}
	return low, t.Err()
}

// probe returns the header of the batch that holds a durable offset.
func (t *Tablet) probe(ctx context.Context, offset int64) (arrowbatch.Header, error) {
	t.o.Counters.Probes.Add(1)
	read, err := t.Read(ctx, ReadRequest{From: offset, To: offset + 1, MaxBytes: 1})
	if err != nil {
		return arrowbatch.Header{}, err
	}
	return read.Batches[0].Header(), nil
}
