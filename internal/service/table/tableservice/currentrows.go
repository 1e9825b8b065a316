package tableservice

import (
	"bytes"
	"context"
	"math"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/parallel"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// sendCurrentRows sends a consistent scan of a primary-key bucket, and moves to the changes after it.
func (sc *scanner) sendCurrentRows(ctx context.Context) error {
	source := sc.log.(*bucketSource)
	onlyCounts := sc.ticket.Count && sc.columns.filter == nil
	rows, known := source.idleRows()
	if offset, isEarlier := sc.earlierOffset(); isEarlier && offset != source.state.HighWatermark {
		known = false
	}
	if planned := sc.ticket.Planned; planned != nil && planned.IsPreferred && planned.Offset != source.state.HighWatermark {
		known = false
	}
	if known && !sc.ticket.Deleted && (rows == 0 || onlyCounts) {
		sc.sender.count(rows)
		sc.next = source.state.HighWatermark
		sc.sender.highWatermark = source.state.HighWatermark
	} else if err := source.read(ctx, func(open *tablethost.Bucket) error { return sc.sendRowsOf(ctx, open) }); err != nil {
		return err
	}
	sc.sender.sentTo = sc.next
	// A tail learns where the changes begin, and a scan without rows which offset it reflects.
	if tail := sc.ticket.Op == flightrpc.OpTail; tail || (!sc.sender.sentRows && !sc.ticket.Count) {
		return sc.sendPosition(!tail)
	}
	return nil
}

func (sc *scanner) sendRowsOf(ctx context.Context, open *tablethost.Bucket) error {
	scan, err := sc.scanFrom(ctx, open)
	if err != nil {
		return err
	}
	defer scan.Close()
	if sc.ticket.Deleted {
		scan.OnlyDeleted()
	}
	if sc.ticket.MarkWriteTimes {
		scan.WithWriteTimes()
	}
	sc.next = scan.Offset
	sc.sender.highWatermark = open.Log.HighWatermark()
	if offset := sc.offsetToRead(ctx, scan.Offset); offset < scan.Offset {
		sc.next = offset
		defer sc.endUndo()
		if sc.ticket.KeyOrder != "" { // the replaced rows have any keys, so they must not use up the limit
			sc.sender.rowsLeft = math.MaxInt64
		}
		if err := sc.undoChanges(ctx, sc.next, scan.Offset); err != nil {
			return err
		}
		if sc.ticket.KeyOrder != "" {
			sc.sender.rowsLeft = *sc.ticket.Limit
		}
	}
	if sc.columns.filter != nil {
		ranges := sc.columns.compiled.keyRanges(sc.table.Newest().Schema, sc.table.Options.PrimaryKey)
		if len(ranges) != 1 || len(ranges[0].From)+len(ranges[0].To) > 0 {
			sc.sender.counted.KeyRanges += int64(len(ranges))
		}
		scan.Restrict(ranges)
	} else if changed, isKnown := sc.changedRows(); isKnown && sc.ticket.Count && sc.sender.rowsLeft > 0 {
		rows, err := scan.Count(ctx)
		sc.sender.count(max(rows-changed, 0))
		return err
	}
	if sc.ticket.KeyOrder == flightrpc.Descending {
		scan.Descend()
	}
	if sc.ticket.Limit != nil { // it may end soon, so nothing is read ahead
		return sc.sendPart(ctx, scan)
	}
	parts, err := scan.Split()
	for err == nil && len(parts) > 0 && sc.sender.rowsLeft > 0 {
		parts, err = sc.sendWithReadAhead(ctx, parts)
	}
	return err
}

func (sc *scanner) sendPart(ctx context.Context, part *kvtablet.Scan) error {
	var read int64
	for !part.Done() && sc.sender.rowsLeft > 0 {
		err := sc.memory.step(func() error {
			// Under a filter and a limit, the steps double, since the first rows may well match.
			step, err := sc.nextCurrentRows(ctx, part, min(sc.sender.maxRows(), max(sc.sender.rowsLeft, read)))
			if err != nil {
				return err
			}
			read += step.read
			return sc.sendCurrentBatch(step)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// currentRows is one step of a scan of current rows.
type currentRows struct {
	read      int64             // how many rows were tested
	matching  arrow.RecordBatch // with the columns to send
	deletedMs []int64           // of the matching rows, if they are versioned deletes
	writtenMs []int64           // of the matching rows, if the ticket asks for them
}

// nextCurrentRows reads up to limit rows. Of those that do not match, it decodes only the columns that the filter tests. It
// changes nothing of the scanner, so that several parts can be read at once.
func (sc *scanner) nextCurrentRows(ctx context.Context, part *kvtablet.Scan, limit int64) (currentRows, error) {
	if err := ctx.Err(); err != nil {
		return currentRows{}, err
	}
	encoded, err := part.NextEncoded(limit)
	if err != nil {
		return currentRows{}, err
	}
	defer encoded.Release()
	if stored := encoded.Version(); stored.ID > sc.columns.selected.ID && !stored.Has(sc.columns.selected) {
		return currentRows{}, Errorf(Aborted, "a selected column was dropped; read the table again")
	}
	step := currentRows{read: encoded.Len()}
	if err := sc.undo.dropChanged(encoded); err != nil {
		return currentRows{}, err
	}
	if sc.columns.filter != nil {
		tested, err := encoded.Decode(sc.columns.tested)
		if err != nil {
			return currentRows{}, err
		}
		matches, err := sc.columns.filter.Select(ctx, sc.sender.withChanges(tested, sc.asInserts(tested).Changes))
		if err != nil {
			return currentRows{}, err
		}
		encoded.Keep(matches)
	}
	step.deletedMs = encoded.DeletedMs
	step.writtenMs = encoded.WrittenMs
	step.matching, err = encoded.Decode(sc.columns.sent)
	return step, err
}

func (sc *scanner) sendCurrentBatch(step currentRows) error {
	sc.sender.counted.RowsRead += step.read
	rows := step.matching.NewSlice(0, min(step.matching.NumRows(), sc.sender.rowsLeft))
	if sc.ticket.Count || rows.NumRows() == 0 {
		sc.sender.count(rows.NumRows())
		return nil
	}
	info := sc.asInserts(rows)
	if sc.ticket.Deleted {
		info.DeletedMs = step.deletedMs[:rows.NumRows()]
	}
	if step.writtenMs != nil {
		info.WrittenMs = step.writtenMs[:rows.NumRows()]
	}
	return sc.sender.encode(sc.sender.streamColumns(sc.sender.withChanges(rows, info.Changes)), info)
}

// asInserts describes a batch of current rows. To a reader of changes they are inserts.
func (sc *scanner) asInserts(rows arrow.RecordBatch) protocol.Batch {
	info := sc.position(true)
	if sc.ticket.Changes {
		info.Changes = bytes.Repeat([]byte{arrowbatch.Insert}, int(rows.NumRows()))
	}
	return info
}

// So many scans of a node may each hold about so many bytes of current rows that they have decoded ahead.
const maxScansAhead, readAheadBytes = 4, 4 << 20

// sendWithReadAhead sends the first part of a scan while a spare processor decodes the following ones, and then what that has
// decoded. It returns the parts that have rows left.
func (sc *scanner) sendWithReadAhead(ctx context.Context, parts []*kvtablet.Scan) (rest []*kvtablet.Scan, err error) {
	rest = parts[1:]
	scans := sc.scans.scansAhead.Add(1)
	defer sc.scans.scansAhead.Add(-1)
	if scans > maxScansAhead || len(rest) == 0 {
		return rest, sc.sendPart(ctx, parts[0])
	}
	ahead := readAhead{scanner: sc, parts: rest}
	wait := parallel.TryGo(func() { ahead.run(ctx) })
	err = func() error {
		defer wait() // also after a panic, since the scan is closed next
		defer ahead.stop.Store(true)
		return sc.sendPart(ctx, parts[0])
	}()
	if err != nil {
		return nil, err
	}
	for _, step := range ahead.decoded {
		if err := sc.memory.step(func() error { return sc.sendCurrentBatch(step) }); err != nil {
			return nil, err
		}
	}
	return ahead.parts, ahead.err
}

// readAhead decodes consecutive parts of a scan until it is stopped or full.
type readAhead struct {
	scanner *scanner
	stop    atomic.Bool

	// These belong to run until it returns.
	parts   []*kvtablet.Scan // that have rows left
	decoded []currentRows
	err     error
}

func (r *readAhead) run(ctx context.Context) {
	var bytes uint64
	for len(r.parts) > 0 && bytes < readAheadBytes && !r.stop.Load() {
		step, err := r.scanner.nextCurrentRows(ctx, r.parts[0], math.MaxInt64)
		if err != nil {
			r.err = err
			return
		}
		r.decoded = append(r.decoded, step)
		for _, column := range step.matching.Columns() {
			bytes += column.Data().SizeInBytes()
		}
		if r.parts[0].Done() {
			r.parts = r.parts[1:]
		}
	}
}
