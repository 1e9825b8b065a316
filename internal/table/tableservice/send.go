package tableservice

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/internal/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// projection picks the selected columns out of the batches of one schema version.
type projection struct {
	stored    *arrow.Schema
	positions []int
	result    arrowcast.Version
	// exact means that the result has the stream's types, so that its buffers are sent as stored.
	exact bool
}

func (sc *scanner) projection(schemaID int16) (projection, error) {
	if p, ok := sc.projections[schemaID]; ok {
		return p, nil
	}
	stored, err := sc.table.Version(schemaID)
	if err != nil {
		return projection{}, err
	}
	p := projection{stored: stored.Schema, positions: stored.Shared(sc.selected)}
	p.result = stored.At(p.positions)
	p.exact = !sc.ticket.Changes && p.result.Identical(sc.selected)
	if sc.projections == nil {
		sc.projections = map[int16]projection{}
	}
	sc.projections[schemaID] = p
	return p, nil
}

// read sends the next batches below an offset.
func (sc *scanner) read(ctx context.Context, to int64) error {
	read, err := sc.log.Read(ctx, ReadRequest{From: sc.next, To: to, MaxRows: sc.rowsLeft, MaxBytes: int(min(readBytes, sc.bytesLeft))})
	if err != nil {
		return err
	}
	for _, b := range read.Stored {
		if err := sc.sendBatch(b, read.Next, len(read.Stored) == 1); err != nil {
			return err
		}
	}
	if err := sc.sendMerged(); err != nil {
		return err
	}
	info := protocol.Batch{BaseOffset: sc.next, LastOffset: read.Next - 1, CommitTimestamp: -1}
	sc.next = read.Next
	rows := read.Rows
	if rows == nil {
		return nil
	}
	if rows, err = arrowcast.ByID(arrowcast.Positional(rows.Schema()), sc.selected).Convert(rows); err != nil {
		return err
	}
	return sc.sendRows(rows, info)
}

// sendBatch sends the rows of a stored batch below an offset, or keeps them to be merged unless the batch is alone.
func (sc *scanner) sendBatch(b arrowbatch.Batch, to int64, alone bool) error {
	h := b.Header()
	if sc.ticket.Merge && !alone && h.BaseOffset >= sc.next && h.End() <= to {
		kept, err := sc.merge(b, h)
		if kept || err != nil {
			return err
		}
	}
	if err := sc.sendMerged(); err != nil {
		return err
	}
	p, err := sc.projection(h.SchemaID)
	if err != nil {
		return err
	}
	m, err := b.Message()
	if err == nil {
		m, err = m.Project(p.stored, p.positions)
	}
	if err != nil {
		return sc.dataLoss(h.BaseOffset, err)
	}
	advance := func(rows int64) protocol.Batch {
		info := protocol.Batch{BaseOffset: sc.next, LastOffset: sc.next + rows - 1, CommitTimestamp: h.Timestamp, SchemaID: h.SchemaID}
		if !b.AppendOnly() {
			info.Changes = b.Changes()[sc.next-h.BaseOffset:][:rows]
		}
		sc.next += rows
		return info
	}
	if p.exact && h.BaseOffset == sc.next && h.End() <= to {
		return sc.send(m, advance(m.Rows))
	}
	rows, err := m.DecodeTrusted(p.result.Schema)
	if err != nil {
		return sc.dataLoss(h.BaseOffset, err)
	}
	rows = rows.NewSlice(sc.next-h.BaseOffset, min(to, h.End())-h.BaseOffset)
	return arrowcast.ByID(p.result, sc.selected).Each(rows, func(rows arrow.RecordBatch) error {
		return sc.sendRows(rows, advance(rows.NumRows()))
	})
}

func (sc *scanner) dataLoss(offset int64, cause error) error {
	return fmt.Errorf("%w: bucket %s at offset %d: %w", tablet.ErrDataLoss, sc.ticket.Bucket, offset, cause)
}

// sendCurrentRows sends a consistent scan of a primary-key bucket, and moves to the changes after it.
func (sc *scanner) sendCurrentRows(ctx context.Context) error {
	source := sc.log.(*bucketSource)
	if source.idleWithoutRows() {
		sc.next, sc.highWatermark = source.state.HighWatermark, source.state.HighWatermark
	} else if err := source.use(ctx, sc.sendRowsOf); err != nil {
		return err
	}
	if tail := sc.ticket.Op == protocol.OpTail; tail || !sc.sentRows {
		return sc.sendPosition(!tail)
	}
	return nil
}

func (sc *scanner) sendRowsOf(open *tablethost.Bucket) error {
	scan, err := open.KV.Scan()
	if err != nil {
		return err
	}
	defer scan.Close()
	sc.next, sc.highWatermark = scan.Offset, open.Log.HighWatermark()
	for {
		rows, err := scan.Next(sc.rowsLeft)
		if err != nil {
			return err
		}
		if rows.NumRows() == 0 {
			return nil
		}
		if rows.Version.ID > sc.selected.ID && !rows.Version.Has(sc.selected) {
			return Errorf(Aborted, "a selected column was dropped; read the table again")
		}
		info := sc.position(true)
		if sc.ticket.Changes {
			info.Changes = bytes.Repeat([]byte{arrowbatch.Insert}, int(rows.NumRows()))
		}
		selected, err := arrowcast.ByID(rows.Version, sc.selected).Convert(rows)
		if err != nil {
			return err
		}
		if err := sc.sendRows(selected, info); err != nil {
			return err
		}
	}
}

func (sc *scanner) position(snapshot bool) protocol.Batch {
	return protocol.Batch{BaseOffset: sc.next, LastOffset: sc.next - 1, CommitTimestamp: -1, SchemaID: sc.selected.ID, Snapshot: snapshot}
}

// sendPosition sends a batch without rows.
func (sc *scanner) sendPosition(snapshot bool) error {
	return sc.sendRows(arrowbatch.Empty(sc.selected.Schema), sc.position(snapshot))
}

func (sc *scanner) sendRows(rows arrow.RecordBatch, info protocol.Batch) error {
	if sc.ticket.Changes {
		names := array.NewStringBuilder(memory.DefaultAllocator)
		for _, change := range info.Changes {
			names.Append(arrowbatch.ChangeName(change))
		}
		rows = array.NewRecordBatch(sc.schema, append(slices.Clone(rows.Columns()), names.NewArray()), rows.NumRows())
	}
	m, err := arrowbatch.NewMessage(rows, arrowbatch.None)
	if err != nil {
		return err
	}
	return sc.send(m, info)
}

func (sc *scanner) send(m arrowbatch.Message, info protocol.Batch) error {
	info.HighWatermark = sc.highWatermark
	size := 0
	if sc.bytesLeft < math.MaxInt64 || sc.ticket.MinBytes > 0 {
		size = encodedSize(m)
	}
	if m.Rows > 0 {
		sc.bytesLeft -= int64(size)
		if sc.bytesLeft < 0 && sc.sentRows {
			return nil
		}
		sc.rowsLeft, sc.sentRows = sc.rowsLeft-m.Rows, true
	}
	sc.held, sc.heldBytes = append(sc.held, Batch{m, info}), sc.heldBytes+size
	// A projected batch keeps the whole stored one in memory, so their number is bounded too.
	if sc.heldBytes < min(int(sc.ticket.MinBytes), readBytes) && len(sc.held) < 32 {
		return nil
	}
	return sc.flush()
}

func encodedSize(m arrowbatch.Message) int {
	size := len(m.Metadata())
	for _, part := range m.Body() {
		size += len(part)
	}
	return size
}

func (sc *scanner) flush() error {
	held := sc.held
	sc.held, sc.heldBytes = nil, 0
	for _, batch := range held {
		if err := sc.out.Send(batch); err != nil {
			return err
		}
	}
	return nil
}
