package tablet

import (
	"context"
	"errors"
	"iter"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	bucket "github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// End, as the end of a range, reads all that the isolation allows.
const End int64 = math.MaxInt64

// Isolation is the bound of a read.
type Isolation uint8

// The isolations.
const (
	// HighWatermark reads durable rows.
	HighWatermark Isolation = iota
	// LogEnd also reads submitted rows that a crash could lose.
	LogEnd
)

// ReadOptions describe one read. The zero value reads all columns of durable rows.
type ReadOptions struct {
	// Columns selects columns by name, in this order. The others are not decompressed.
	Columns   []string
	Isolation Isolation
	// Encoded returns each batch in [Batch.Encoded] instead of as Rows. Such a batch is whole, so the first may begin before the range, even
	// with trimmed rows, and the last may end after it. Without Columns it has the columns of its [Header.SchemaID].
	Encoded bool
}

// Batch is the rows of one append that lie in the range of a read.
type Batch struct {
	// Offset is the offset of the first row.
	Offset int64
	// Rows may share memory with the store's cache, so they must not be changed. They stay valid, and need not be released.
	Rows arrow.RecordBatch
	// Committed is [Appended.Committed].
	Committed time.Time
	// Header describes the whole append, also if Rows is only a part of it.
	Header Header
	// Encoded replaces Rows with [ReadOptions.Encoded], and belongs to the caller. It has the format that [Tablet.AppendEncoded] takes,
	// without compression. If the batch was appended so, and no Columns are selected, it has the same CRC and the same bytes from there on.
	Encoded []byte

	changes []byte
}

// Next returns the offset after the last row.
func (b Batch) Next() int64 {
	if b.Rows == nil {
		return b.Offset + int64(b.Header.RecordCount)
	}
	return b.Offset + b.Rows.NumRows()
}

// Change returns the change type of the row at an index of Rows.
func (b Batch) Change(row int) Change {
	if b.changes == nil {
		return Append
	}
	return Change(b.changes[row])
}

// Read yields the rows at the offsets [from, to), in order. It ends at the isolation's bound as of its start, and waits for no append.
//
// An error is yielded last: [ErrOffsetOutOfRange] if from lies outside [LogStart, LogEnd] or a trim overtakes the read, [ErrCorrupt] at
// a damaged batch, or [ErrInvalid].
func (t *Tablet) Read(ctx context.Context, from, to int64, o ReadOptions) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		s := scanner{log: t.log, table: t.table, columns: t.columns, memory: t.store.memory}
		if err := s.read(ctx, from, to, o, yield); err != nil {
			yield(Batch{}, t.store.explain(ctx, err))
		}
	}
}

// scanner reads and decodes the batches of a [Tablet] or a [Follower].
type scanner struct {
	log     *bucket.Tablet
	table   *tablecatalog.Table
	columns arrowcast.Version // of a read that selects none
	memory  *callMemory
}

func (s scanner) read(ctx context.Context, from, to int64, o ReadOptions, yield func(Batch, error) bool) (err error) {
	wanted := s.columns
	if len(o.Columns) > 0 {
		wanted, err = s.table.Newest().Select(o.Columns)
		if err != nil {
			return err
		}
	}
	request := bucket.ReadRequest{From: from}
	bound := s.log.HighWatermark()
	switch o.Isolation {
	case HighWatermark:
	case LogEnd:
		request.Isolation = bucket.LogEnd
		bound = s.log.LogEnd()
	default:
		return invalid("there is no isolation %d", o.Isolation)
	}
	request.To = min(to, max(bound, from))
	present := func(stored arrowbatch.Batch) (Batch, error) {
		if o.Encoded && len(o.Columns) == 0 {
			return encodedBatch(stored)
		}
		batch, err := s.decode(stored, wanted)
		switch {
		case err != nil:
			return Batch{}, err
		case o.Encoded:
			return projectedBatch(stored, batch.Rows)
		}
		return batch.within(from, request.To)
	}
	for {
		next, wantsMore, err := s.readStep(ctx, request, present, yield)
		if err != nil || !wantsMore || next >= request.To {
			return err
		}
		request.From = next
	}
}

// readStep fetches as many batches as there is memory for, and yields them. It returns the offset after them.
func (s scanner) readStep(
	ctx context.Context, request bucket.ReadRequest, present func(arrowbatch.Batch) (Batch, error), yield func(Batch, error) bool,
) (next int64, wantsMore bool, _ error) {
	request.MaxBytes = s.memory.takeForRead()
	defer s.memory.returnFromRead(request.MaxBytes)
	result, err := s.log.Read(ctx, request)
	if err != nil {
		return 0, false, err
	}
	s.memory.detach(result.Batches)
	for i, stored := range result.Batches {
		result.Batches[i] = nil
		batch, err := present(stored)
		if errors.Is(err, arrowbatch.ErrTooLarge) {
			return 0, false, err
		}
		if err != nil {
			return 0, false, kindError{ErrCorrupt, err}
		}
		if !yield(batch, nil) {
			return 0, false, nil
		}
	}
	return result.Next, true, nil
}

// decode returns the wanted columns of a batch. Those that were added after it are null.
func (s scanner) decode(stored arrowbatch.Batch, wanted arrowcast.Version) (Batch, error) {
	header := stored.Header()
	version, err := s.table.Version(header.SchemaID)
	if err != nil {
		return Batch{}, err
	}
	batch := batchOf(stored)
	if version.Schema == wanted.Schema {
		batch.Rows, err = stored.DecodeTrusted(wanted.Schema) // validated by the append, and covered by the CRC since
		return batch, err
	}
	message, err := stored.Message()
	if err != nil {
		return Batch{}, err
	}
	positions := version.Shared(wanted)
	if message, err = message.Project(version.Schema, positions); err != nil {
		return Batch{}, err
	}
	shared := version.At(positions)
	rows, err := message.DecodeTrusted(shared.Schema)
	if err != nil {
		return Batch{}, err
	}
	batch.Rows, err = arrowcast.ByID(shared, wanted).Convert(rows)
	return batch, err
}

// batchOf returns a batch without its rows.
func batchOf(stored arrowbatch.Batch) Batch {
	h := headerOf(stored)
	return Batch{Offset: h.BaseOffset, Committed: time.UnixMilli(h.CommitTimestamp), Header: h, changes: stored.Changes()}
}

// within returns the rows at the offsets [from, to). A part of a batch is copied, since arrow-go's IPC writer reads past the end of
// a sliced union's buffer unless that has spare capacity.
func (b Batch) within(from, to int64) (_ Batch, err error) {
	first, end := max(from-b.Offset, 0), min(to, b.Next())-b.Offset
	if end-first == b.Rows.NumRows() {
		return b, nil
	}
	b.Offset += first
	b.Rows, _, err = arrowbatch.Clone(b.Rows.NewSlice(first, end))
	if b.changes != nil {
		b.changes = b.changes[first:end]
	}
	return b, err
}
