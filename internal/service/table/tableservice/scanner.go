package tableservice

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// scanner is one scan or tail of a log that this node leads. It moves through the offsets; what goes out is up to its sender.
type scanner struct {
	scans   *Scans
	ticket  flightrpc.Scan
	table   *tablecatalog.Table // nil for a topic
	log     Source
	columns *scanColumns // nil until prepare has checked the ticket, as is sender
	sender  *sender
	memory  *scanMemory // may be nil

	// The offsets in [next, to) are still to be read.
	next, to int64
	merging  merging
	// follower is set for a tail of the changelog of a partition.
	follower *follower
	// undo is set for current rows at an offset, if the bucket has later changes.
	undo *undo
	// hasWarnings makes the scan begin with an empty batch, since warnings travel with a batch and there may be no rows.
	hasWarnings bool
}

func (sc *scanner) run(ctx context.Context, out Output) error {
	if err := sc.prepare(ctx, out); err != nil {
		return err
	}
	if err := out.Begin(sc.columns.schema); err != nil {
		return err
	}
	if sc.hasWarnings {
		if err := sc.sendPosition(false); err != nil {
			return err
		}
	}
	if sc.ticket.Snapshot {
		if err := sc.sendCurrentRows(ctx); err != nil || sc.ticket.Op == flightrpc.OpScan {
			return sc.finish(err)
		}
	}
	if sc.ticket.Count && sc.columns.filter == nil && sc.table != nil && sc.ticket.ToTimestamp == nil {
		sc.sender.count(sc.to - sc.next) // the offsets of a table have no gaps
		return sc.finish(nil)
	}
	return sc.finish(sc.sendLog(ctx))
}

// finish sends what is held back, and after a success what the batches so far have not told.
func (sc *scanner) finish(err error) error {
	if sc.sender.rowsLeft == 0 || sc.sender.bytesLeft < 0 { // the rows that were read last may not have been sent
		sc.next = sc.sender.sentTo
	}
	passedRows := sc.columns.filter != nil && !sc.ticket.Snapshot && sc.sender.sentTo < sc.next
	if err == nil && (passedRows || sc.ticket.Explain || sc.ticket.Count) {
		err = sc.sendPosition(sc.ticket.Snapshot && sc.ticket.Op == flightrpc.OpScan)
	}
	return cmp.Or(err, sc.sender.flush())
}

// prepare checks the ticket and finds its range.
func (sc *scanner) prepare(ctx context.Context, out Output) (err error) {
	if sc.columns, err = sc.scans.selectColumns(ctx, sc.ticket, sc.table); err != nil {
		return err
	}
	sc.sender = newSender(out, sc.ticket, sc.columns)
	sc.sender.memory = sc.memory
	t := sc.ticket
	if len(t.At) > 0 {
		t.Pinned = true
		t.To = &t.At[0].Offset
	}
	if t.Pinned && t.To != nil { // a new leader may not have reached it yet
		end, err := sc.log.WaitPast(ctx, *t.To-1, leaderWait)
		if err != nil {
			return err
		}
		if end < *t.To {
			return logtablet.OutOfRange(*t.To, sc.log.State().LogStart, end)
		}
	}
	if t.Timestamp != nil {
		t.Offset = new(int64)
		if *t.Offset, err = sc.log.OffsetForTimestamp(ctx, *t.Timestamp); err != nil {
			return err
		}
	}
	state := sc.log.State()
	sc.memory.guess(state.Bytes, state.HighWatermark-state.LogStart)
	sc.next = valueOr(t.Offset, state.LogStart)
	sc.to = valueOr(t.To, math.MaxInt64)
	if sc.next < state.LogStart || sc.next > state.HighWatermark {
		return logtablet.OutOfRange(sc.next, state.LogStart, state.HighWatermark)
	}
	sc.sender.sentTo = sc.next
	sc.sender.highWatermark = state.HighWatermark
	if t.Op == flightrpc.OpScan {
		sc.to = min(sc.to, state.HighWatermark)
	}
	return nil
}

func (sc *scanner) more() bool {
	return sc.next < sc.to && sc.sender.rowsLeft > 0 && sc.sender.bytesLeft > 0
}

// sendLog sends the range. A reader that waits hears from it at least once in its MaxWaitMs, if only the position.
func (sc *scanner) sendLog(ctx context.Context) (err error) {
	maxWait := time.Duration(min(cmp.Or(sc.ticket.MaxWaitMs, defaultMaxWaitMs), maxMaxWaitMs)) * time.Millisecond
	for due := time.Now().Add(maxWait); sc.more(); {
		sc.reportPosition()
		sentBefore := sc.sender.sentTo
		if sc.sender.highWatermark, err = sc.log.WaitPast(ctx, sc.next, time.Until(due)); err != nil {
			return err
		}
		if err := sc.refresh(ctx); err != nil || !sc.more() {
			return err
		}
		if sc.next < sc.sender.highWatermark {
			err = sc.memory.step(func() error { return sc.read(ctx, min(sc.to, sc.sender.highWatermark)) })
		} else if len(sc.sender.held) == 0 {
			err = sc.sendPosition(false)
		}
		if err == nil && !time.Now().Before(due) {
			err = sc.sendProgress()
		}
		if err != nil {
			return err
		}
		if len(sc.sender.held) == 0 && (sc.sender.sentTo > sentBefore || !time.Now().Before(due)) {
			due = time.Now().Add(maxWait)
		}
	}
	return nil
}

// sendProgress sends what is held back, and the position if no row has matched since the last batch.
func (sc *scanner) sendProgress() error {
	if sc.columns.filter != nil && !sc.ticket.Count && sc.sender.sentTo < sc.next && sc.more() {
		if err := sc.sendPosition(false); err != nil {
			return err
		}
	}
	return sc.sender.flush()
}

// refresh learns the schemas below the high watermark, and the end offset once the end time has come.
func (sc *scanner) refresh(ctx context.Context) (err error) {
	if end := sc.ticket.ToTimestamp; end != nil && *end <= sc.scans.now().UnixMilli() {
		offset, err := sc.log.OffsetForTimestamp(ctx, *end)
		if err != nil {
			return err
		}
		sc.to = min(sc.to, offset)
		sc.ticket.ToTimestamp = nil
	}
	if sc.table == nil {
		return nil
	}
	if sc.table, err = sc.scans.catalog.ByID(sc.table.ID); err != nil {
		return err
	}
	if sc.ticket.Op == flightrpc.OpTail && sc.ticket.SchemaID == nil && sc.table.Newest().ID != sc.columns.selected.ID {
		return ErrSchemaChanged
	}
	if sc.ticket.Op == flightrpc.OpTail && sc.table.Lifecycle.Phase == tablecatalog.Retired && sc.more() {
		end, err := sc.log.WaitPast(ctx, sc.next, 0) // which is final now
		if err != nil || sc.next < end {
			return err
		}
		return errReplaced(sc.table)
	}
	return nil
}

func (sc *scanner) position(snapshot bool) protocol.Batch {
	return protocol.Batch{BaseOffset: sc.next, LastOffset: sc.next - 1, CommitTimestamp: -1, SchemaID: sc.columns.selected.ID, Snapshot: snapshot}
}

// sendPosition sends a batch without rows.
func (sc *scanner) sendPosition(snapshot bool) error {
	return sc.sender.encode(arrowbatch.Empty(sc.columns.schema), sc.position(snapshot))
}
