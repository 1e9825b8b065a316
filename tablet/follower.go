package tablet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/lifetime"
	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Follower is a tablet as of its [Reader]'s last poll. It needs no closing. Once the tablet is destroyed, its offsets are 0 and its calls
// fail with [ErrNotFound], even if a new tablet has the name.
type Follower struct {
	reader *Reader
	id     string
	stream catalog.StreamID
	log    *bucket.Tablet
	table  atomic.Pointer[tablecatalog.Table] // the last that was decoded
}

// Tablet returns a follower of the tablet with a name, whether a writer has it open or not. It polls before it fails with [ErrNotFound].
func (r *Reader) Tablet(ctx context.Context, name string) (*Follower, error) {
	name = protocol.FullName(name)
	if err := tablecatalog.CheckName(name); err != nil {
		return nil, classify(err)
	}
	f, err := r.follow(name)
	if errors.Is(err, ErrNotFound) {
		err = r.poll(ctx)
		if err == nil {
			f, err = r.follow(name)
		}
	}
	if err != nil {
		return nil, cmp.Or(context.Cause(r.life), classify(err))
	}
	return f, nil
}

func (r *Reader) follow(name string) (*Follower, error) {
	state := r.state.Load()
	stored, exists := state.Table(name)
	if !exists {
		return nil, fmt.Errorf("tablet %q was %w", name, ErrNotFound)
	}
	table, err := tablecatalog.Decode(state, stored.ID)
	if err != nil {
		return nil, err
	}
	placed, _ := state.Bucket(bucketOf(stored.ID))
	f := &Follower{reader: r, id: idOf(r.cluster, state, table), stream: placed.Stream}
	f.table.Store(table)
	f.log = bucket.Follow(f.stream, followedRecords{f})
	return f, f.err()
}

// currentTable returns the tablet's definition, which has the schemas of all rows that were visible before the call.
func (f *Follower) currentTable() (*tablecatalog.Table, error) {
	known := f.table.Load()
	state := f.reader.state.Load()
	stored, exists := state.Table(known.Name)
	placed, _ := state.Bucket(bucketOf(known.ID))
	_, _, hasStream := f.reader.streams.Offsets(f.stream)
	switch {
	case !exists || stored.ID != known.ID || placed.Stream != f.stream || !hasStream:
		return nil, fmt.Errorf("tablet %q was %w: it has been destroyed", known.Name, ErrNotFound)
	case stored == known.Table:
		return known, nil
	}
	table, err := tablecatalog.Decode(state, known.ID)
	if err == nil {
		f.table.CompareAndSwap(known, table)
	}
	return table, err
}

// err returns nil until the reader is closed or the tablet destroyed.
func (f *Follower) err() error {
	_, err := f.currentTable()
	return cmp.Or(context.Cause(f.reader.life), err)
}

func (f *Follower) explain(err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(f.err(), classify(err))
}

// lastTable returns the tablet's definition, also once it is destroyed.
func (f *Follower) lastTable() *tablecatalog.Table {
	table, _ := f.currentTable() // nil if it is destroyed
	return cmp.Or(table, f.table.Load())
}

// ID is [Tablet.ID].
func (f *Follower) ID() string { return f.id }

// Schema returns the columns that a read returns now. It gains those that a writer adds.
func (f *Follower) Schema() *arrow.Schema { return f.lastTable().Newest().Schema }

// Schemas is [Tablet.Schemas]. It has the schemas of all batches that were read before the call.
func (f *Follower) Schemas() []*arrow.Schema { return schemasOf(f.lastTable()) }

// Offsets returns the offsets as of the last poll, and does no I/O. LogEnd is the high watermark, which never decreases.
func (f *Follower) Offsets() Offsets {
	if _, err := f.currentTable(); err != nil {
		return Offsets{}
	}
	start, end, _ := f.reader.streams.Offsets(f.stream)
	return Offsets{LogStart: start, HighWatermark: end, LogEnd: end}
}

// Read is [Tablet.Read] within [Follower.Offsets]. The isolation [LogEnd] is an [ErrInvalid].
func (f *Follower) Read(ctx context.Context, from, to int64, o ReadOptions) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		if err := f.read(ctx, from, to, o, yield); err != nil {
			yield(Batch{}, f.explain(err))
		}
	}
}

func (f *Follower) read(ctx context.Context, from, to int64, o ReadOptions, yield func(Batch, error) bool) error {
	if o.Isolation == LogEnd {
		return invalid("only the writer can read rows that are not durable")
	}
	to = min(to, max(from, f.log.HighWatermark())) // later rows may have a later schema
	table, err := f.currentTable()
	if err != nil {
		return err
	}
	return scanner{log: f.log, table: table, columns: table.Newest(), memory: f.reader.memory}.read(ctx, from, to, o, yield)
}

// WaitPast is [Tablet.WaitPast]. If the timeout passes while the reader's polls are failing, it returns their error. The reader goes on
// polling, so the call can be repeated.
func (f *Follower) WaitPast(ctx context.Context, offset int64, timeout time.Duration) (highWatermark int64, err error) {
	highWatermark, err = f.log.WaitPast(ctx, offset, timeout)
	if err == nil && highWatermark <= offset {
		err = f.reader.pollFailure()
	}
	return highWatermark, f.explain(err)
}

// OffsetForTimestamp is [Tablet.OffsetForTimestamp] among the durable rows. It polls first.
func (f *Follower) OffsetForTimestamp(ctx context.Context, at time.Time) (int64, error) {
	if err := f.reader.poll(ctx); err != nil {
		return 0, f.explain(err)
	}
	end := f.log.HighWatermark()
	offset, err := f.log.OffsetForTimestamp(ctx, at.UnixMilli())
	if err == nil && offset >= end && at.UnixMilli() > time.Now().UnixMilli() { // a row may have a later time than this machine
		return 0, invalid("the time %v is in the future", at)
	}
	return offset, f.explain(err)
}

// followedRecords is a follower's stream as [bucket.Records].
type followedRecords struct{ follower *Follower }

func (r followedRecords) Start() int64                       { return r.follower.Offsets().LogStart }
func (r followedRecords) Confirm() int64                     { return r.follower.Offsets().HighWatermark }
func (r followedRecords) Next() int64                        { return r.Confirm() }
func (r followedRecords) Err() error                         { return r.follower.err() }
func (r followedRecords) Watch(wake func()) (unwatch func()) { return r.follower.reader.watch(wake) }

func (r followedRecords) Fetch(ctx context.Context, request stream.FetchRequest) (stream.Fetched, error) {
	reader := r.follower.reader
	ctx, cancel := lifetime.Until(ctx, reader.life.Done())
	defer cancel()
	return reader.streams.Fetch(ctx, r.follower.stream, request)
}
