package logtablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/objstore"
)

// DefaultWriterTTL is how long an idle writer is remembered.
const DefaultWriterTTL = 7 * 24 * time.Hour

const replayBytes = 8 << 20

// Options configure [Open].
type Options struct {
	Engine *stream.Engine
	Stream catalog.StreamID
	// LeaderEpoch is above every epoch in which the stream was open before.
	LeaderEpoch int32
	// Store holds the writer snapshot under SnapshotKey.
	Store       Store
	SnapshotKey string
	// Objects returns the store for long lists of aborted transactions, whose keys begin with ObjectPrefix. Only Kafka batches need it.
	Objects      func(context.Context) (objstore.Store, error)
	ObjectPrefix string
	// SnapshotRate bounds the bytes of the snapshots that [Tablet.SnapshotPast] takes. Nil is no bound.
	SnapshotRate *rate.Limiter
	// Schema returns a version of the table's schema, or nil if there is none with that id.
	Schema func(id int16) *arrow.Schema
	// Changelog makes the tablet take batches with a change vector instead of append-only ones.
	Changelog bool
	// NeverSkips promises that [Tablet.Skip] is not called, so that a changelog checks sequences as strictly as any other log.
	NeverSkips bool
	// BackgroundCodec returns the compression that uncompressed batches get: large ones in CompressLarge, and others on their way
	// from the write-ahead log to a data object. It may be nil for none.
	BackgroundCodec func() arrowbatch.Codec
	// WriterTTL defaults to [DefaultWriterTTL], Now to the system clock.
	WriterTTL time.Duration
	Now       func() time.Time
	// SourceExists reports whether batches of a source are taken, and its positions kept. Nil means that none is.
	SourceExists func(id uint64) bool
	// Sealed reports whether new batches are refused. It may be nil, and is called under the tablet's lock.
	Sealed func() bool
	// InheritedEnd is the offset below which the batches were appended to another bucket. Their writers begin anew in this one.
	InheritedEnd int64
	// Moved is nil unless the log's batches are in another stream.
	Moved *Moved
	// Counters may be nil, or shared between tablets.
	Counters *Counters
}

// Counters accumulate what tablets have done.
type Counters struct {
	AppendedRows, AppendedBytes, Duplicates, ReadBytes, ReplayedBytes, Probes, TrimmedRows atomic.Int64
}

// Tablet is an open log. It is safe for concurrent use and has no goroutine of its own: its owner calls
// [Tablet.Snapshot] and [Tablet.Retain] periodically.
type Tablet struct {
	o        Options
	stream   *stream.Stream
	records  Records // the stream, unless the tablet is from [Follow] or is moved
	verified verified

	mu           sync.Mutex
	closed       bool
	writers      map[int64]window // by producer id, batches in flight included
	sources      sources          // batches in flight included
	unsourced    Span             // see [Summary]; batches in flight included
	kafka        *kafkaState      // nil while the log has Arrow batches only
	maxTimestamp int64
	sizes        sizes
	last         *stream.Ack                            // of the newest batch
	saved        mark                                   // where the stored snapshot was taken
	oldest       struct{ offset, end, timestamp int64 } // end and timestamp are those of the batch that has offset
	trimmed      trimmed
	savedTrimmed trimmed   // what the last snapshot tells of it
	turn         time.Time // from when a paced snapshot may be taken; zero if none is reserved

	// sightings are never changed in place. savedSightings are the sightings in the last snapshot.
	sightings, savedSightings sightings

	storedBytes atomic.Int64 // of the stored snapshot

	saving *semaphore.Weighted
	// Guarded by saving, which is taken before mu:
	version  uint64 // of the stored snapshot
	revision int64  // of the last snapshot with Kafka state that was begun
	spilled  *spill // that the stored snapshot names
}

// Open opens the stream, loads the writer snapshot and replays the log after it, so that the writer window is exact
// from the first request. A corrupt snapshot or batch is an [ErrDataLoss].
func Open(ctx context.Context, o Options) (*Tablet, error) {
	o.WriterTTL, o.Counters = cmp.Or(o.WriterTTL, DefaultWriterTTL), cmp.Or(o.Counters, &Counters{})
	if o.Now == nil {
		o.Now = time.Now
	}
	s, err := o.Engine.OpenStream(ctx, o.Stream, int64(o.LeaderEpoch))
	if err != nil {
		return nil, err
	}
	t := newTablet(o, s)
	if err := t.recover(ctx); err != nil {
		return nil, errors.Join(err, s.Close(ctx))
	}
	if o.BackgroundCodec != nil {
		s.SetRewrite(t.compressSmall)
	}
	return t, nil
}

func newTablet(o Options, s *stream.Stream) *Tablet {
	t := &Tablet{
		o: o, stream: s, records: s, writers: map[int64]window{}, sources: sources{}, sizes: sizes{{s.Start(), 0}}, saving: semaphore.NewWeighted(1),
	}
	if o.Moved != nil {
		t.records = movedRecords{Stream: s, engine: o.Engine, moved: o.Moved}
	}
	t.oldest.offset = -1
	return t
}

// CloseLeftOpen closes a stream that a failed [Open] or [Tablet.Close] has left open in an engine.
func CloseLeftOpen(ctx context.Context, engine *stream.Engine, s catalog.Stream) error {
	open, err := engine.OpenStream(ctx, s.ID, s.Epoch)
	if err != nil {
		return err
	}
	return open.Close(ctx)
}

func (t *Tablet) recover(ctx context.Context) error {
	if err := t.loadSnapshot(ctx); errors.Is(err, errUnavailable) {
		return err
	} else if err != nil {
		return fmt.Errorf("%w: writer snapshot %s: %w", ErrDataLoss, t.o.SnapshotKey, err)
	}
	for at, end := max(t.saved.Offset, t.LogStart()), t.LogEnd(); at < end; {
		read, err := t.Read(ctx, ReadRequest{From: at, To: end, MaxBytes: replayBytes})
		if err != nil {
			return err
		}
		for _, b := range read.Batches {
			if err := t.record(b); err != nil {
				return err
			}
			t.o.Counters.ReplayedBytes.Add(int64(len(b)))
		}
		at = read.Next
	}
	for id, w := range t.writers {
		w.replayed = true
		t.writers[id] = w
	}
	return nil
}

// LogStart returns the oldest retained offset.
func (t *Tablet) LogStart() int64 { return t.records.Start() }

// HighWatermark returns the offset after the last durable row.
func (t *Tablet) HighWatermark() int64 { return t.records.Confirm() }

// LogEnd returns the next offset to assign.
func (t *Tablet) LogEnd() int64 { return t.records.Next() }

// LeaderEpoch returns the epoch in which the tablet is open.
func (t *Tablet) LeaderEpoch() int32 { return t.o.LeaderEpoch }

// Err returns nil while the tablet is open, then an [ErrClosed] or [ErrFailed].
func (t *Tablet) Err() error { return translate(t.records.Err()) }

// Watch calls wake whenever the high watermark moves and when the tablet closes or fails, until unwatch is called.
// wake must not block.
func (t *Tablet) Watch(wake func()) (unwatch func()) { return t.records.Watch(wake) }

// Close refuses new appends, waits for those submitted, snapshots the writers and closes the stream, after which any
// node can open it. It may be repeated.
func (t *Tablet) Close(ctx context.Context) error {
	t.RefuseAppends()
	var err error
	if t.Err() == nil {
		err = t.snapshotIf(ctx, func() bool { return t.unsaved() || t.hasUnsavedTrim() || t.hasUnsavedSightings() })
	}
	return errors.Join(err, translate(t.stream.Close(ctx)))
}

// Destroy closes the tablet and deletes its stream and its writer snapshot. It may be repeated.
func (t *Tablet) Destroy(ctx context.Context) error {
	t.RefuseAppends()
	if err := t.stream.Destroy(ctx); err != nil {
		return translate(err)
	}
	if err := t.saving.Acquire(ctx, 1); err != nil {
		return err
	}
	defer t.saving.Release(1)
	return DeleteBucketKeys(ctx, t.o.Store, t.o.SnapshotKey)
}

// RefuseAppends makes later appends fail with [ErrClosed].
func (t *Tablet) RefuseAppends() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
}

// EnsureInDataStore is [stream.Stream.EnsureInDataStore].
func (t *Tablet) EnsureInDataStore(ctx context.Context, end int64) error {
	return translate(t.stream.EnsureInDataStore(ctx, end))
}
