package tablet

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// Change says what a row means to the reader of a changelog.
type Change uint8

// The change types. The numbers are stored.
const (
	// Append is the type of every row of a tablet without a primary key, and of no other.
	Append       Change = 0
	Insert       Change = 1
	UpdateBefore Change = 2
	UpdateAfter  Change = 3
	Delete       Change = 4
)

// String returns +A, +I, -U, +U or -D.
func (c Change) String() string {
	if c > Delete {
		return "?"
	}
	return arrowbatch.ChangeName(byte(c))
}

// AppendOptions describe one append. The zero value is for a tablet without a primary key, and does not recognise a retry.
type AppendOptions struct {
	// Changes has the type of each row if the tablet has a primary key, and is nil otherwise.
	Changes []Change
	// Writer, from [Store.NewWriterID], makes the append idempotent. Sequence then numbers the writer's appends to this tablet: each
	// has the number after the last one, and 0 follows [math.MaxInt32]. The first may have any that is not negative, and so may one
	// after [Options.WriterTTL]. An append with one of the last five numbers is a retry: its rows are ignored.
	Writer   WriterID
	Sequence int32
	// At, unless nil, is the offset that the first row must get, which is [Offsets.LogEnd]. Otherwise the append fails with
	// [ErrUnexpectedOffset]. A writer's retry is recognised first. Only durable rows are a reason for that error: if the offset belongs to
	// an append in flight, such as an earlier attempt that has timed out, the call first waits until that is durable.
	At *int64
}

// Appended is the outcome of an append.
type Appended struct {
	// First and Last are the offsets of its first and last row.
	First, Last int64
	// Committed is the time that the tablet assigned, in whole milliseconds. It never decreases along the log.
	Committed time.Time
	// Duplicate says that the append was a retry. The other fields describe the original append.
	Duplicate bool
}

// Append adds rows to the log as one batch, and returns when they are durable. It is [Tablet.Submit] followed by [Pending.Wait].
func (t *Tablet) Append(ctx context.Context, rows arrow.RecordBatch, o AppendOptions) (Appended, error) {
	pending, err := t.Submit(ctx, rows, o)
	if err != nil {
		return Appended{}, err
	}
	return pending.Wait(ctx)
}

// Submit assigns offsets to rows, in the order of the calls, and does not wait until they are durable. So one goroutine can have many
// appends in flight. It waits only while 128 MiB, or up to an eighth of [Options.MemoryBytes], are not yet rewritten for reading, and
// before it refuses [AppendOptions.At]. The rows are copied; the caller keeps and releases them.
//
// Columns are matched by name. Missing ones are null, and numbers and times are converted where no value changes. A batch is stored whole
// or not at all. It needs a row, and may take 32 MiB.
// After an error, such as [ErrInvalid] or [ErrOutOfOrderSequence], nothing was appended.
func (t *Tablet) Submit(ctx context.Context, rows arrow.RecordBatch, o AppendOptions) (*Pending, error) {
	if rows == nil {
		return nil, errNoRows
	}
	var size int64
	for _, column := range rows.Columns() {
		size += int64(column.Data().SizeInBytes())
	}
	return t.submitRows(ctx, rows.NumRows(), size, o, func(header arrowbatch.Header, changes []byte) (arrowbatch.Batch, error) {
		if size <= maxFlatBytes && arrowbatch.IsFlat(rows, t.table.Newest().Schema) {
			return asInvalid(arrowbatch.EncodeFlat(header, rows, changes))
		}
		return t.encode(header, rows, changes)
	})
}

// maxFlatBytes is below the size from which a batch is compressed before it is assembled.
const maxFlatBytes = 32 << 10

func asInvalid(batch arrowbatch.Batch, err error) (arrowbatch.Batch, error) {
	if err != nil {
		return nil, kindError{ErrInvalid, err}
	}
	return batch, nil
}

var errNoRows = invalid("an append needs rows")

// rowEncoder returns the batch of some rows.
type rowEncoder func(header arrowbatch.Header, changes []byte) (arrowbatch.Batch, error)

// submitRows submits count rows of about size bytes. It encodes them once there is memory for that.
func (t *Tablet) submitRows(ctx context.Context, count, size int64, o AppendOptions, encode rowEncoder) (*Pending, error) {
	if err := t.store.checkWriter(ctx, o.Writer); err != nil {
		return nil, t.store.explain(ctx, err)
	}
	return t.submit(ctx, size, func() (*bucket.Pending, error) {
		header, err := t.headerFor(count, o)
		if err != nil {
			return nil, err
		}
		changes, err := t.encodeChanges(o.Changes, count)
		if err != nil {
			return nil, err
		}
		batch, err := encode(header, changes)
		if err != nil {
			return nil, err
		}
		return t.log.SubmitAt(ctx, bucket.Expectation{First: o.At}, batch)
	})
}

// submitter encodes the batches of an append, and submits them to the log.
type submitter func() (*bucket.Pending, error)

// submit appends batches that are made from about size bytes.
func (t *Tablet) submit(ctx context.Context, size int64, encodeAndSubmit submitter) (*Pending, error) {
	pending, err := t.withMemory(ctx, size, encodeAndSubmit)
	if refusal, isRefused := errors.AsType[*bucket.OffsetError](err); isRefused {
		err = cmp.Or(t.log.Confirm(ctx, refusal), err)
	}
	if err != nil {
		return nil, t.store.explain(ctx, err)
	}
	return &Pending{tablet: t, pending: pending}, nil
}

// withMemory accounts for the memory of batches until the stream engine does.
func (t *Tablet) withMemory(ctx context.Context, size int64, encodeAndSubmit submitter) (*bucket.Pending, error) {
	release, err := t.store.memory.forAppend(ctx, size)
	if err != nil {
		return nil, err
	}
	defer release()
	return encodeAndSubmit()
}

// checkWriter refuses an id that [Store.NewWriterID] could still return, since its later owner's appends would count as retries.
func (s *Store) checkWriter(ctx context.Context, id WriterID) error {
	log := s.metadata.log
	isGivenOut := func() bool { return id == 0 || uint64(id) < log.View().NextProducerID() }
	if isGivenOut() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := log.CatchUp(ctx); err != nil || isGivenOut() { // another process may just have got it
		return err
	}
	return invalid("the writer id %d is not from NewWriterID of this store", id)
}

func (t *Tablet) headerFor(rows int64, o AppendOptions) (arrowbatch.Header, error) {
	header := arrowbatch.Header{SchemaID: t.table.Newest().ID, WriterID: -1, Sequence: -1}
	switch {
	case rows == 0:
		return header, errNoRows
	case o.Sequence < 0 || (o.Writer == 0 && o.Sequence != 0):
		return header, invalid("a sequence number needs a writer, and cannot be negative")
	case o.Writer != 0:
		header.WriterID = int64(o.Writer)
		header.Sequence = o.Sequence
	}
	return header, nil
}

// encode is the [rowEncoder] of any rows.
func (t *Tablet) encode(header arrowbatch.Header, rows arrow.RecordBatch, changes []byte) (arrowbatch.Batch, error) {
	converter, err := arrowcast.Write{}.Converter(rows.Schema(), t.table.Newest().Schema)
	if err != nil {
		return nil, err
	}
	converted, err := converter.Convert(rows)
	if err != nil {
		return nil, kindError{ErrInvalid, err}
	}
	defer converted.Release()
	return asInvalid(t.assemble(header, converted, changes))
}

// assemble refuses what a read would refuse: arrow-go's builders accept, for example, text that is not UTF-8. It checks the caller's
// buffers, since those of the batch are not aligned and would be copied.
func (t *Tablet) assemble(header arrowbatch.Header, rows arrow.RecordBatch, changes []byte) (arrowbatch.Batch, error) {
	message, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	if err != nil {
		return nil, err
	}
	if _, err := message.Decode(rows.Schema()); err != nil {
		return nil, err
	}
	return arrowbatch.Assemble(header, t.log.CompressLarge(message, header.SchemaID), changes)
}

func (t *Tablet) encodeChanges(changes []Change, rows int64) ([]byte, error) {
	switch {
	case !t.table.Keyed() && changes == nil:
		return nil, nil
	case !t.table.Keyed():
		return nil, invalid("only a tablet with a primary key takes change types")
	case int64(len(changes)) != rows:
		return nil, invalid("a tablet with a primary key needs a change type for each row, and %d rows have %d", rows, len(changes))
	}
	encoded := make([]byte, len(changes))
	for i, change := range changes {
		if change < Insert || change > Delete {
			return nil, invalid("row %d has the change type %d, which a changelog does not take", i, change)
		}
		encoded[i] = byte(change)
	}
	return encoded, nil
}

// Pending is an append that has its offsets, and may not be durable yet.
type Pending struct {
	tablet  *Tablet
	pending *bucket.Pending
}

// Wait returns when the append, and every one submitted before it, is durable. While the store cannot be reached it waits for as long as
// ctx allows. After any error the rows may or may not be stored: repeat the append with the same writer and sequence number to store them once.
func (p *Pending) Wait(ctx context.Context) (Appended, error) {
	select {
	case <-p.pending.Done():
	default:
		p.tablet.log.Expedite()
	}
	if err := p.pending.Wait(ctx); err != nil {
		return Appended{}, p.tablet.store.explain(ctx, err)
	}
	return appendedOf(p.pending.Batches[0]), nil
}

func appendedOf(outcome bucket.Appended) Appended {
	return Appended{First: outcome.First, Last: outcome.Last, Committed: time.UnixMilli(outcome.Timestamp), Duplicate: outcome.Duplicate}
}
