package tableservice

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// read sends the next batches below an offset.
func (sc *scanner) read(ctx context.Context, to int64) error {
	if counted, err := sc.countUnread(ctx, to); counted || err != nil {
		return err
	}
	request := ReadRequest{
		From: sc.next, To: to, MaxRows: sc.sender.maxRows(), MaxBytes: int(min(readBytes, sc.sender.bytesLeft)),
		Columns: sc.columns.selected, Filter: sc.columns.filter, Counters: &sc.sender.counted.ScanCounters, Merge: sc.ticket.Merge,
		Count: sc.ticket.Count,
	}
	read, err := sc.readSource(ctx, request)
	if err != nil {
		return err
	}
	for _, b := range read.Stored {
		sc.sender.counted.BytesRead += int64(len(b))
		if err := sc.memory.cover(int64(len(b)), 0); err != nil { // a few of its columns keep all of it in memory
			return err
		}
		if err := sc.sendBatch(ctx, b, read.Next, len(read.Stored) == 1); err != nil {
			return err
		}
	}
	if err := sc.sendMerged(ctx); err != nil {
		return err
	}
	info := protocol.Batch{BaseOffset: sc.next, LastOffset: read.Next - 1, CommitTimestamp: valueOr(read.CommitTimestamp, -1), Changes: read.Changes}
	info.GapMs = read.GapMs
	sc.next = read.Next
	sc.sender.count(read.Counted)
	if read.Rows == nil {
		return nil
	}
	if sc.table != nil {
		info.BaseOffset = read.Next - read.Rows.NumRows()
		info.SchemaID = sc.columns.selected.ID
	}
	if read.Offsets != nil {
		info.BaseOffset = read.Offsets[0]
	}
	return sc.sender.sendMatching(ctx, read.Rows, info)
}

// readSource returns a result whose decoded rows have the selected columns.
func (sc *scanner) readSource(ctx context.Context, request ReadRequest) (ReadResult, error) {
	if next := sc.firstPossibleRecord(request.From, request.To); next > request.From {
		sc.sender.counted.RowsSkipped += next - request.From
		return ReadResult{Next: next}, nil
	}
	for {
		read, err := sc.log.Read(ctx, request)
		if err != nil || read.Rows == nil {
			return read, err
		}
		version := valueOr(read.Version, arrowcast.Positional(read.Rows.Schema()))
		if read.Rows, err = arrowcast.ByID(version, sc.columns.selected).Convert(read.Rows); err != nil {
			return read, err
		}
		if read.Offsets != nil {
			return sc.endAtLimit(ctx, read)
		}
		// The offsets of a topic have gaps, so only the source can tell at which one the limit is reached.
		request.MaxRows, err = sc.rowsBeforeLimit(ctx, read.Rows)
		if err != nil || request.MaxRows < 0 {
			return read, err
		}
	}
}

// endAtLimit ends a result that has Offsets before the first matching row beyond the limit.
func (sc *scanner) endAtLimit(ctx context.Context, read ReadResult) (ReadResult, error) {
	left := sc.sender.rowsLeft
	if read.Rows.NumRows() <= left {
		return read, nil
	}
	matches, err := sc.columns.filter.Select(ctx, read.Rows)
	if err != nil || int64(len(matches)) <= left {
		return read, err
	}
	end := matches[left]
	read.Rows = read.Rows.NewSlice(0, int64(end))
	read.Next = read.Offsets[end]
	return read, nil
}

// sendBatch sends the rows of a stored batch below an offset, or keeps them to be merged unless the batch is alone.
func (sc *scanner) sendBatch(ctx context.Context, b arrowbatch.Batch, to int64, alone bool) error {
	h := b.Header()
	if sc.ticket.SkipRetractions && kvtablet.IsRetraction(b.Source()) {
		err := sc.sendMerged(ctx)
		sc.next = min(to, h.End())
		return err
	}
	if sc.ticket.Merge && !alone && h.BaseOffset >= sc.next && h.End() <= to {
		kept, err := sc.merge(ctx, b, h)
		if kept || err != nil {
			return err
		}
	}
	if err := sc.sendMerged(ctx); err != nil {
		return err
	}
	p, err := sc.columns.projection(sc.table, h.SchemaID)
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
		if sc.ticket.MarkSource {
			markSource(&info, b.Source())
		}
		if sc.ticket.MarkWriteTimes {
			markWriteTimes(&info, b.Source(), rows)
		}
		if !b.AppendOnly() {
			info.Changes = b.Changes()[sc.next-h.BaseOffset:][:rows]
		}
		sc.next += rows
		return info
	}
	if p.exact && h.BaseOffset == sc.next && h.End() <= to {
		sc.sender.counted.RowsRead += m.Rows
		return sc.sender.send(m, advance(m.Rows))
	}
	decode := m.DecodeTrusted
	if sc.columns.filter != nil { // which copies the rows that it keeps
		decode = m.View
	}
	if sc.columns.noneMatch(ctx, m, p) {
		sc.sender.counted.RowsRead += min(to, h.End()) - sc.next
		sc.next = min(to, h.End())
		return nil
	}
	rows, err := decode(p.result.Schema)
	if err != nil {
		return sc.dataLoss(h.BaseOffset, err)
	}
	rows = rows.NewSlice(sc.next-h.BaseOffset, min(to, h.End())-h.BaseOffset)
	return arrowcast.ByID(p.result, sc.columns.selected).Each(rows, func(rows arrow.RecordBatch) error {
		return sc.sender.sendMatching(ctx, rows, advance(rows.NumRows()))
	})
}

// markSource takes a source that may be nil, and leaves out the ranges that are no positions.
func markSource(info *protocol.Batch, source *arrowbatch.Source) {
	if source == nil {
		return
	}
	info.Source = source.ID
	for _, r := range source.Ranges {
		if r.Last >= r.First {
			info.SourceRanges = append(info.SourceRanges, protocol.SourceRange{Partition: r.Partition, First: r.First, Last: r.Last})
		}
	}
}

func markWriteTimes(info *protocol.Batch, source *arrowbatch.Source, rows int64) {
	if ms := kvtablet.WriteTimeOf(source, info.CommitTimestamp); ms < info.CommitTimestamp {
		info.WrittenMs = slices.Repeat([]int64{ms}, int(rows))
	}
}

func (sc *scanner) dataLoss(offset int64, cause error) error {
	return fmt.Errorf("%w: bucket %s at offset %d: %w", logtablet.ErrDataLoss, sc.ticket.Bucket, offset, cause)
}

const (
	// A batch up to this size costs a client more as a message than it costs the server to copy.
	smallBatchBytes, smallBatchRows = 16 << 10, 1024
	mergedBytes, mergedRows         = 1 << 20, 64 << 10
)

// merging holds consecutive small batches of one schema version, which are sent as one.
type merging struct {
	joiner  *arrowbatch.Joiner // nil before the first batch
	changes []byte
	last    arrowbatch.Header
}

func (m *merging) takes(h arrowbatch.Header) bool {
	if m.joiner == nil {
		return false
	}
	rows, bytes := m.joiner.Size()
	return h.SchemaID == m.last.SchemaID && bytes < mergedBytes && rows < mergedRows
}

// merge keeps a whole batch to be sent with its neighbours, unless it is too large.
func (sc *scanner) merge(ctx context.Context, b arrowbatch.Batch, h arrowbatch.Header) (kept bool, err error) {
	if h.Rows > smallBatchRows {
		return false, nil
	}
	m := &sc.merging
	if !m.takes(h) {
		if err := sc.sendMerged(ctx); err != nil {
			return false, err
		}
		p, err := sc.columns.projection(sc.table, h.SchemaID)
		if err != nil {
			return false, err
		}
		m.joiner = arrowbatch.NewJoiner(p.stored, p.positions)
	}
	kept, err = m.joiner.Add(b, smallBatchBytes)
	if err != nil {
		return false, cmp.Or(sc.sendMerged(ctx), sc.dataLoss(h.BaseOffset, err))
	}
	if kept {
		m.changes = append(m.changes, b.Changes()...)
		m.last = h
	}
	return kept, nil
}

// sendMerged sends the batches that were kept, and moves past them.
func (sc *scanner) sendMerged(ctx context.Context) error {
	m := sc.merging
	sc.merging = merging{}
	if m.last.Rows == 0 {
		return nil
	}
	p, err := sc.columns.projection(sc.table, m.last.SchemaID)
	if err != nil {
		return err
	}
	first := sc.next
	joined, err := m.joiner.Rows(p.result.Schema)
	if err != nil {
		return fmt.Errorf("%w: bucket %s at or after offset %d: %w", logtablet.ErrDataLoss, sc.ticket.Bucket, first, err)
	}
	return arrowcast.ByID(p.result, sc.columns.selected).Each(joined, func(rows arrow.RecordBatch) error {
		info := protocol.Batch{BaseOffset: sc.next, LastOffset: sc.next + rows.NumRows() - 1, CommitTimestamp: m.last.Timestamp, SchemaID: m.last.SchemaID}
		if len(m.changes) > 0 {
			info.Changes = m.changes[sc.next-first:][:rows.NumRows()]
		}
		sc.next += rows.NumRows()
		return sc.sender.sendMatching(ctx, rows, info)
	})
}

// firstPossibleRecord returns the first offset of [from, to) that a filter on a topic's partition and offset allows, or to.
func (sc *scanner) firstPossibleRecord(from, to int64) int64 {
	mayMatch := func(last int64) bool {
		return sc.columns.filter.MayMatch(func(path []string) filter.Stats {
			switch path[0] {
			case sc.columns.placeColumns[0]:
				return filter.Stats{Min: int64(sc.ticket.Bucket.Bucket), Max: int64(sc.ticket.Bucket.Bucket), NoNulls: true}
			case sc.columns.placeColumns[1]:
				return filter.Stats{Min: from, Max: last, NoNulls: true}
			}
			return filter.Stats{}
		})
	}
	if sc.columns.placeColumns == nil || mayMatch(from) {
		return from
	}
	return from + int64(sort.Search(int(min(to-from, math.MaxInt)), func(n int) bool { return mayMatch(from + int64(n)) }))
}
