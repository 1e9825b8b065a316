package tableservice

import (
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// maxHeldBatches bounds the batches that wait for a ticket's MinBytes: a projected one keeps the whole stored one in memory.
const maxHeldBatches = 32

// sender filters or counts the rows of a scan, and passes them to its output within the ticket's limits.
type sender struct {
	out     Output
	ticket  flightrpc.Scan
	columns *scanColumns
	memory  *scanMemory // may be nil

	// highWatermark is what each batch reports.
	highWatermark int64
	// bytesLeft is negative once a batch has been too large for it. Unless that was the first, it was not sent.
	rowsLeft, bytesLeft int64
	sentRows            bool
	// sentTo is the offset after the last batch that was sent.
	sentTo int64
	// counted is the work since the last batch that reported it.
	counted protocol.Counted
	// Batches are held until they make the ticket's MinBytes.
	held      []Batch
	heldBytes int
}

func newSender(out Output, t flightrpc.Scan, columns *scanColumns) *sender {
	s := &sender{out: out, ticket: t, columns: columns, rowsLeft: valueOr(t.Limit, math.MaxInt64), bytesLeft: math.MaxInt64}
	hasEnd := t.To != nil || t.ToTimestamp != nil || t.Limit != nil || t.Snapshot
	if t.MaxBytes > 0 {
		s.bytesLeft = t.MaxBytes
	} else if t.MaxBytes == 0 && t.Op == flightrpc.OpScan && !hasEnd {
		s.bytesLeft = defaultScanBytes
	}
	return s
}

// maxRows is the most rows that the source should return at once.
func (s *sender) maxRows() int64 {
	if s.columns.filter != nil {
		return math.MaxInt64
	}
	return s.rowsLeft
}

// count notes rows instead of sending them.
func (s *sender) count(rows int64) {
	rows = min(rows, s.rowsLeft)
	s.counted.Rows += rows
	s.rowsLeft -= rows
}

// sendMatching sends or counts those of the rows that match. They have the selected columns.
func (s *sender) sendMatching(ctx context.Context, rows arrow.RecordBatch, info protocol.Batch) error {
	if s.rowsLeft == 0 {
		return nil
	}
	s.counted.RowsRead += rows.NumRows()
	if s.columns.filter == nil && s.ticket.Count {
		s.count(rows.NumRows())
		return nil
	}
	rows = s.withChanges(rows, info.Changes)
	if s.columns.filter == nil {
		return s.encode(s.streamColumns(rows), info)
	}
	matches, err := s.match(ctx, rows, &info)
	if err != nil {
		return err
	}
	if s.ticket.Count || len(matches) == 0 {
		s.count(int64(len(matches)))
		return nil
	}
	result, err := take(s.streamColumns(rows), matches, &info)
	if err != nil {
		return err
	}
	return s.encode(result, info)
}

// withChanges adds the change types as a last column, if the ticket asks for them.
func (s *sender) withChanges(rows arrow.RecordBatch, changes []byte) arrow.RecordBatch {
	if !s.ticket.Changes {
		return rows
	}
	names := array.NewStringBuilder(memory.DefaultAllocator)
	for _, change := range changes {
		names.Append(arrowbatch.ChangeName(change))
	}
	return array.NewRecordBatch(withChangeColumn(rows.Schema()), append(slices.Clone(rows.Columns()), names.NewArray()), rows.NumRows())
}

// streamColumns leaves out the columns that only the filter needs, from rows that have been through withChanges.
func (s *sender) streamColumns(rows arrow.RecordBatch) arrow.RecordBatch {
	all := rows.Columns()
	columns := all[:len(s.columns.sent.Fields)]
	if s.ticket.Changes {
		columns = append(slices.Clip(columns), all[len(all)-1])
	}
	return s.columns.restChanges.ApplyToColumn(array.NewRecordBatch(s.columns.schema, columns, rows.NumRows()), s.columns.restAt)
}

// match returns the rows that pass the filter, up to the limit. If there are more, it moves the last offset back.
func (s *sender) match(ctx context.Context, rows arrow.RecordBatch, info *protocol.Batch) ([]int32, error) {
	matches, err := s.columns.filter.Select(ctx, rows)
	if err != nil || int64(len(matches)) <= s.rowsLeft {
		return matches, err
	}
	info.LastOffset = info.BaseOffset + int64(matches[s.rowsLeft]) - 1
	return matches[:s.rowsLeft], nil
}

// take returns some of the rows, and reduces the change types to theirs.
func take(rows arrow.RecordBatch, indices []int32, info *protocol.Batch) (arrow.RecordBatch, error) {
	if int64(len(indices)) == rows.NumRows() {
		return rows, nil
	}
	if all := info.Changes; all != nil {
		info.Changes = make([]byte, len(indices))
		for i, at := range indices {
			info.Changes[i] = all[at]
		}
	}
	return arrowcast.Take(rows, indices)
}

// encode sends rows that have the stream's schema.
func (s *sender) encode(rows arrow.RecordBatch, info protocol.Batch) error {
	m, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	if err != nil {
		return err
	}
	return s.send(m, info)
}

func (s *sender) send(m arrowbatch.Message, info protocol.Batch) error {
	if s.memory != nil {
		if err := s.memory.cover(sizeInMemory(m), m.Rows); err != nil {
			return err
		}
	}
	info.HighWatermark = s.highWatermark
	size := 0
	if s.bytesLeft < math.MaxInt64 || s.ticket.MinBytes > 0 {
		size = encodedSize(m)
	}
	if m.Rows > 0 {
		s.bytesLeft -= int64(size)
		if s.bytesLeft < 0 && s.sentRows { // the first batch goes out whatever its size, or the reader would never advance
			return nil
		}
		s.rowsLeft -= m.Rows
		s.sentRows = true
	}
	s.sentTo = info.LastOffset + 1
	if s.ticket.Explain || s.ticket.Count {
		s.counted.Rows += m.Rows
		info.Counted = new(s.counted)
		s.counted = protocol.Counted{}
	}
	s.held = append(s.held, Batch{m, info})
	s.heldBytes += size
	if s.heldBytes < min(int(s.ticket.MinBytes), readBytes) && len(s.held) < maxHeldBatches {
		return nil
	}
	return s.flush()
}

// encodedSize returns about how many bytes a reader is sent. Our own codecs count uncompressed, as most readers get them.
func encodedSize(m arrowbatch.Message) int {
	size := len(m.Metadata())
	if m.Codec.IsOwn() {
		return size + int(m.DecodedSize())
	}
	for _, part := range m.Body() {
		size += len(part)
	}
	return size
}

// flush sends the batches that are held.
func (s *sender) flush() error {
	held := s.held
	s.held = nil
	s.heldBytes = 0
	for _, batch := range held {
		if err := s.out.Send(batch); err != nil {
			return err
		}
	}
	return nil
}
