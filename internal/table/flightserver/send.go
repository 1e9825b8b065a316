package flightserver

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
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
	p.exact = slices.EqualFunc(p.result.Schema.Fields(), sc.schema.Fields(), func(a, b arrow.Field) bool { return arrow.TypeEqual(a.Type, b.Type) })
	if sc.projections == nil {
		sc.projections = map[int16]projection{}
	}
	sc.projections[schemaID] = p
	return p, nil
}

// read sends the next batches below an offset.
func (sc *scanner) read(ctx context.Context, to int64) error {
	if topic, ok := sc.log.(TopicLog); ok {
		return sc.readTopic(ctx, topic, to)
	}
	to = sc.next + min(to-sc.next, sc.rowsLeft)
	read, err := sc.log.(bucketLog).Read(ctx, tablet.ReadRequest{From: sc.next, To: to, MaxBytes: readBytes})
	if err != nil {
		return err
	}
	for _, b := range read.Batches {
		if err := sc.sendBatch(b, to); err != nil {
			return err
		}
	}
	return nil
}

func (sc *scanner) readTopic(ctx context.Context, topic TopicLog, to int64) error {
	rows, next, err := topic.Read(ctx, sc.next, to, int(min(readBytes, sc.bytesLeft)))
	if err != nil {
		return err
	}
	if rows != nil && rows.NumRows() > sc.rowsLeft { // offsets have gaps, so a limit gives no end offset beforehand
		next = rows.Column(rows.Schema().FieldIndices("offset")[0]).(*array.Int64).Value(int(sc.rowsLeft))
		rows = rows.NewSlice(0, sc.rowsLeft)
	}
	info := protocol.Batch{BaseOffset: sc.next, LastOffset: next - 1, CommitTimestamp: -1}
	if sc.next = next; rows == nil {
		return nil
	}
	if rows, err = arrowcast.ByID(arrowcast.Positional(rows.Schema()), sc.selected).Convert(rows); err != nil {
		return err
	}
	return sc.sendRows(rows, info)
}

func (sc *scanner) sendBatch(b arrowbatch.Batch, to int64) error {
	h := b.Header()
	p, err := sc.projection(h.SchemaID)
	if err != nil {
		return err
	}
	corrupt := func(err error) error {
		return fmt.Errorf("%w: bucket %s at offset %d: %w", tablet.ErrDataLoss, sc.ticket.Bucket, h.BaseOffset, err)
	}
	m, err := b.Message()
	if err == nil {
		m, err = m.Project(p.stored, p.positions)
	}
	if err != nil {
		return corrupt(err)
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
		return corrupt(err)
	}
	rows = rows.NewSlice(sc.next-h.BaseOffset, min(to, h.End())-h.BaseOffset)
	return arrowcast.ByID(p.result, sc.selected).Each(rows, func(rows arrow.RecordBatch) error {
		return sc.sendRows(rows, advance(rows.NumRows()))
	})
}

// sendCurrentRows sends a consistent scan of a primary-key bucket, and moves to the changes after it.
func (sc *scanner) sendCurrentRows() error {
	scan, err := sc.log.(bucketLog).bucket.KV.Scan()
	if err != nil {
		return err
	}
	defer scan.Close()
	sc.next, sc.highWatermark = scan.Offset, sc.log.State().HighWatermark
	for {
		rows, err := scan.Next(sc.rowsLeft)
		if err != nil {
			return err
		}
		if rows.NumRows() == 0 {
			break
		}
		if len(rows.Version.Shared(sc.selected)) < len(sc.selected.Fields) && rows.Version.ID > sc.selected.ID {
			return status.Error(codes.Aborted, "a selected column was dropped; read the table again")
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
	if tail := sc.ticket.Op == protocol.OpTail; tail || !sc.sentRows {
		return sc.sendPosition(!tail)
	}
	return nil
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
	frame := flightrpc.BatchFrame(m, flightrpc.JSON(info))
	if m.Rows > 0 {
		if sc.bytesLeft -= int64(frame.Size()); sc.bytesLeft < 0 && sc.sentRows {
			return nil
		}
		sc.rowsLeft, sc.sentRows = sc.rowsLeft-m.Rows, true
	}
	sc.held, sc.heldBytes = append(sc.held, frame), sc.heldBytes+frame.Size()
	// A projected frame keeps its whole batch in memory, so their number is bounded too.
	if sc.heldBytes < min(int(sc.ticket.MinBytes), readBytes) && len(sc.held) < 32 {
		return nil
	}
	return sc.flush()
}

func (sc *scanner) flush() error {
	held := sc.held
	sc.held, sc.heldBytes = nil, 0
	for _, frame := range held {
		if err := sc.stream.SendMsg(frame); err != nil {
			return err
		}
	}
	return nil
}
