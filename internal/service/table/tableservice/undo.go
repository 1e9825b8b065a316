package tableservice

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// keyOverhead is about what a key takes in a map, beside its bytes.
	keyOverhead = 40
	appliedPoll = 2 * time.Millisecond
	// fewChanges are undone without a look at the size of their keys.
	fewChanges = 1 << 12
)

// undo turns the current rows of a bucket into those at an earlier offset. A key's first change since then tells whether it had a
// row, and which. Those rows are sent first, and the scan leaves the changed keys out.
type undo struct {
	key     arrowcast.Version // the columns of the primary key
	changed map[string]struct{}
	bytes   int64 // counted in Scans.undoBytes
	// replaced counts the changed keys that had a row, and added is by how much the number of rows has grown since.
	replaced, added int64
}

// earlierOffset returns the offset whose rows a ticket must get, unless the newest will do. Call it after the scan has begun.
func (sc *scanner) earlierOffset() (offset int64, isEarlier bool) {
	if len(sc.ticket.At) > 0 {
		return sc.ticket.At[0].Offset, true
	}
	planned := sc.ticket.Planned
	if planned == nil || planned.LastCommit == tablecatalog.LastCommit(sc.scans.access.meta.View(), sc.table.ID) {
		return 0, false
	}
	return planned.Offset, true
}

// offsetToRead is [scanner.earlierOffset] for a scan that has begun at an offset, and that may undo the changes since a preferred one.
func (sc *scanner) offsetToRead(ctx context.Context, current int64) int64 {
	if offset, isEarlier := sc.earlierOffset(); isEarlier {
		return min(offset, current)
	}
	planned := sc.ticket.Planned
	if planned != nil && planned.IsPreferred && planned.Offset < current && sc.canUndo(ctx, planned.Offset, current) {
		return planned.Offset
	}
	return current
}

var errNoUndo = errors.New("the changes cannot be undone")

// canUndo reports whether the changelog has all that is needed to undo the changes in [from, to), and their keys fit the memory easily.
func (sc *scanner) canUndo(ctx context.Context, from, to int64) bool {
	free := sc.scans.maxUndoBytes/2 - sc.scans.undoBytes.Load()
	if from < sc.log.State().LogStart || (to-from)*keyOverhead > free {
		return false
	}
	options := sc.table.Options
	if to-from <= fewChanges && !options.VersionedDeletes {
		return true
	}
	changes := sc.changesTicket(from, to, options.PrimaryKey)
	var key []byte
	err := sc.scans.Scan(ctx, changes, decodingOutput(changes, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		keys := rowcodec.NewKeys(rows, options.PrimaryKey)
		kinds := rows.Column(int(rows.NumCols()) - 1)
		for row := range int(rows.NumRows()) {
			key = keys.Append(key[:0], row)
			free -= int64(len(key)) + keyOverhead
			if free < 0 || (options.VersionedDeletes && kinds.ValueStr(row) == arrowbatch.ChangeName(arrowbatch.Delete)) {
				return errNoUndo
			}
		}
		return nil
	}))
	return err == nil
}

// scanFrom starts a scan of current rows that has all changes below the ticket's offset, if it has one.
func (sc *scanner) scanFrom(ctx context.Context, open *tablethost.Bucket) (*kvtablet.Scan, error) {
	var needed int64
	for _, at := range sc.ticket.At {
		needed = max(at.Offset, at.DeletesTo)
	}
	for deadline := time.Now().Add(leaderWait); ; {
		scan, err := open.KV.Scan()
		if err != nil || scan.Offset >= needed {
			return scan, err
		}
		scan.Close()
		if end := open.Log.HighWatermark(); end < needed {
			return nil, logtablet.OutOfRange(needed, sc.log.State().LogStart, end)
		}
		if time.Now().After(deadline) {
			return nil, Errorf(Unavailable, "bucket %s has not applied its changelog", sc.ticket.Bucket)
		}
		if err := backoff.Sleep(ctx, appliedPoll); err != nil {
			return nil, err
		}
	}
}

// undoChanges sends the rows that the changes in [from, to) have replaced, and sets sc.undo. Call endUndo afterwards, in any case.
func (sc *scanner) undoChanges(ctx context.Context, from, to int64) error {
	version, err := sc.scans.access.version(ctx, sc.table, &sc.columns.selected.ID)
	if err != nil {
		return err
	}
	key, err := version.Select(sc.table.Options.PrimaryKey)
	if err != nil {
		return err
	}
	sc.undo = &undo{key: key, changed: map[string]struct{}{}}
	columns := arrowcast.Names(sc.columns.selected.Schema)
	for _, name := range sc.table.Options.PrimaryKey {
		if !slices.Contains(columns, name) {
			columns = append(columns, name)
		}
	}
	changes := sc.changesTicket(from, to, columns)
	err = sc.findClientDeletes(ctx, changes)
	if err == nil {
		err = sc.scans.Scan(ctx, changes, decodingOutput(changes, func(rows arrow.RecordBatch, _ protocol.Batch) error {
			return sc.sendReplaced(ctx, rows)
		}))
	}
	if err != nil && KindOf(err) == OutOfRange {
		return Errorf(OutOfRange, "the changelog of table %q no longer reaches back to offset %d. %s", sc.table.Name, from, newestRowsAdvice)
	}
	return err
}

func (sc *scanner) changesTicket(from, to int64, columns []string) flightrpc.Scan {
	return flightrpc.Scan{
		Op: flightrpc.OpScan, Bucket: sc.ticket.Bucket, SchemaID: new(sc.columns.selected.ID), Pinned: true, Merge: true, MaxBytes: -1,
		SkipRetractions: true, Offset: &from, To: &to, Columns: columns, Changes: true,
	}
}

// findClientDeletes marks the keys whose last change by a client below the ticket's DeletesTo is a delete, so that no row is sent for them.
func (sc *scanner) findClientDeletes(ctx context.Context, changes flightrpc.Scan) error {
	if len(sc.ticket.At) == 0 || sc.ticket.At[0].DeletesTo <= *changes.Offset {
		return nil
	}
	end := sc.ticket.At[0].DeletesTo
	changes.Selection = flightrpc.Selection{Offset: new(*changes.Offset), To: &end, Columns: sc.table.Options.PrimaryKey, Changes: true}
	changes.Merge = false
	changes.MarkSource = true
	return sc.scans.Scan(ctx, changes, decodingOutput(changes, func(rows arrow.RecordBatch, info protocol.Batch) error {
		if info.Source != 0 {
			return nil
		}
		keys := rowcodec.NewKeys(rows, sc.table.Options.PrimaryKey)
		kinds := rows.Column(int(rows.NumCols()) - 1)
		var bytes int64
		for row := range int(rows.NumRows()) {
			key := string(keys.Append(nil, row))
			if kinds.ValueStr(row) == arrowbatch.ChangeName(arrowbatch.Delete) {
				sc.undo.changed[key] = struct{}{}
				bytes += int64(len(key)) + keyOverhead
			} else {
				delete(sc.undo.changed, key)
			}
		}
		return sc.reserveUndo(bytes)
	}))
}

func (sc *scanner) reserveUndo(bytes int64) error {
	sc.undo.bytes += bytes
	if sc.scans.undoBytes.Add(bytes) > sc.scans.maxUndoBytes {
		return Errorf(Exhausted, "too many rows of table %q have changed since offset %d, as within a large transaction. %s", sc.table.Name, sc.next, newestRowsAdvice)
	}
	return nil
}

const newestRowsAdvice = "Read it again. If that fails too, read its newest rows: in SQL, begin with SET VARIABLE whole_transactions = false;"

// sendReplaced takes changes, with the selected columns first and the change type last.
func (sc *scanner) sendReplaced(ctx context.Context, changes arrow.RecordBatch) error {
	keys := rowcodec.NewKeys(changes, sc.table.Options.PrimaryKey)
	kinds := changes.Column(int(changes.NumCols()) - 1)
	var replaced []int32
	var key []byte
	var bytes int64
	for row := range int(changes.NumRows()) {
		switch kinds.ValueStr(row) {
		case arrowbatch.ChangeName(arrowbatch.Insert):
			sc.undo.added++
		case arrowbatch.ChangeName(arrowbatch.Delete):
			sc.undo.added--
		}
		key = keys.Append(key[:0], row)
		if _, isKnown := sc.undo.changed[string(key)]; isKnown {
			continue
		}
		sc.undo.changed[string(key)] = struct{}{}
		bytes += int64(len(key)) + keyOverhead
		if sc.table.Options.VersionedDeletes && kinds.ValueStr(row) == arrowbatch.ChangeName(arrowbatch.Delete) {
			return Errorf(Aborted, "rows of table %q were deleted during the read, and a versioned delete does not keep its row; read it again", sc.table.Name)
		}
		switch kinds.ValueStr(row) {
		case arrowbatch.ChangeName(arrowbatch.UpdateBefore), arrowbatch.ChangeName(arrowbatch.Delete):
			replaced = append(replaced, int32(row))
		case arrowbatch.ChangeName(arrowbatch.UpdateAfter):
			return invalid("offset %d of bucket %s lies between the two changes of an update", sc.next, sc.ticket.Bucket)
		}
	}
	if err := sc.reserveUndo(bytes); err != nil {
		return err
	}
	sc.undo.replaced += int64(len(replaced))
	if sc.columns.filter == nil {
		replaced = replaced[:min(int64(len(replaced)), sc.sender.rowsLeft)]
	}
	if len(replaced) == 0 {
		return nil
	}
	rows, err := arrowcast.Take(changes, replaced)
	if err != nil {
		return err
	}
	selected := sc.columns.selected.Schema
	rows = array.NewRecordBatch(selected, rows.Columns()[:selected.NumFields()], rows.NumRows())
	return sc.sender.sendMatching(ctx, rows, sc.asInserts(rows))
}

// changedRows returns how many of the current rows have a changed key, if the changes tell that.
func (sc *scanner) changedRows() (rows int64, isKnown bool) {
	switch {
	case sc.undo == nil:
		return 0, true
	case sc.table.Options.VersionedDeletes, len(sc.ticket.At) > 0 && sc.ticket.At[0].DeletesTo > 0:
		return 0, false
	}
	return sc.undo.replaced + sc.undo.added, true
}

func (sc *scanner) endUndo() {
	if sc.undo != nil {
		sc.scans.undoBytes.Add(-sc.undo.bytes)
	}
}

// dropChanged leaves out the rows whose keys have changed. It is safe for concurrent use, and does nothing on nil.
func (u *undo) dropChanged(encoded *kvtablet.EncodedRows) error {
	if u == nil {
		return nil
	}
	rows, err := encoded.Decode(u.key)
	if err != nil {
		return err
	}
	keys := rowcodec.NewKeys(rows, arrowcast.Names(u.key.Schema))
	kept := make([]int32, 0, rows.NumRows())
	var key []byte
	for row := range int(rows.NumRows()) {
		key = keys.Append(key[:0], row)
		if _, hasChanged := u.changed[string(key)]; !hasChanged {
			kept = append(kept, int32(row))
		}
	}
	encoded.Keep(kept)
	return nil
}
