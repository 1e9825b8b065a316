package rebuild

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// A current row of a primary-key table keeps the time of its last change, which only the changelog knows. Times never decrease within a
// new bucket, so the copy has three steps, each for all buckets:
//
//  1. The rows are scanned. Those whose last change is in the changelog are deferred. The others are written, with a time that is not
//     before theirs.
//  2. The changelogs are merged by time, and the deferred rows are written from there.
//  3. If a changelog has lost deferred rows meanwhile, its bucket is scanned again. They get the time at which the copy began.
//
// Buckets are scanned at different times. So a row that has changed since the copy began is left to the copy of the changes, which
// starts at that time in every bucket.

// stagedMs is when the copy began, in ms since 1970. It is 0 if an earlier release began it, so that rows get new times.
func (a *attempt) stagedMs() int64 { return a.staged.Lifecycle.StagedMs }

// rowScan is the result of the first step for one bucket.
type rowScan struct {
	rows, leftOut int64
	// isRepeated means that the staged table may have some of the rows.
	isRepeated bool
	// deferred has a bit for each offset from base on. Those that are set lie in [from, to).
	deferred       []byte
	base, from, to int64
	// unwritten counts the deferred rows that the staged table still lacks.
	unwritten int64
}

func (s *rowScan) deferRow(offset int64) {
	bitutil.SetBit(s.deferred, int(offset-s.base))
	s.from = min(s.from, offset)
	s.to = max(s.to, offset+1)
	s.unwritten++
}

// scanCurrentRows sets b.scanned. It searches at most limit changes from before the copy for the times of the rows.
func (b *bucketCopy) scanCurrentRows(ctx context.Context, limit int64) error {
	a := b.copier.attempt
	changesFrom, err := a.offsetAt(ctx, b.bucket.id, cmp.Or(a.stagedMs(), a.record.StartedMs)+1)
	if err != nil {
		return err
	}
	last := newLastChanges(b)
	defer last.sorter.Close()
	if limit > 0 {
		if err := last.begin(ctx, changesFrom, limit); err != nil {
			return err
		}
	}
	scan := &rowScan{isRepeated: b.version != 0, base: last.from, from: math.MaxInt64}
	scan.deferred = make([]byte, bitutil.BytesForBits(last.to-last.from))
	begin := func(offset int64) error {
		if err := b.saveScanOffset(ctx, offset, min(offset, changesFrom)); err != nil {
			return err
		}
		return last.finish(ctx, offset)
	}
	if b.copier.touched != nil {
		b.copier.touched.addCopy()
	}
	ticket := b.bucket.ticket(a.old)
	ticket.Snapshot = true
	ticket.MarkWriteTimes = a.keepsWriteTimes()
	err = b.eachChunk(ctx, ticket, begin, func(c *chunk) error { return b.writeOrDefer(ctx, c, scan, last) })
	if err == nil {
		b.scanned = scan
	}
	return err
}

func (b *bucketCopy) saveScanOffset(ctx context.Context, offset, changesFrom int64) error {
	if err := b.copier.checkSchema(ctx); err != nil {
		return err
	}
	// An earlier scan may have stored rows that were changed since, so its offset stays.
	if b.version == 0 || changesFrom < b.at.Next {
		b.at.Next = changesFrom
	}
	if b.copier.attempt.plan.where != nil {
		b.at.ScannedAt = offset
	}
	return b.save(ctx)
}

func (b *bucketCopy) writeOrDefer(ctx context.Context, c *chunk, scan *rowScan, last *lastChanges) error {
	a := b.copier.attempt
	all := c.rows()
	matching, inChunk, err := a.plan.where.apply(ctx, all)
	if err != nil {
		return err
	}
	keys := rowcodec.NewKeys(matching, a.old.Options.PrimaryKey)
	var key []byte
	var positions []int32
	done := all.NumRows()
	for row := range int(matching.NumRows()) {
		key = keys.Append(key[:0], row)
		offset, err := last.find(key)
		switch {
		case err != nil:
			return err
		case offset < 0:
			positions = append(positions, inChunk[row])
		case offset < b.at.Next:
			scan.deferRow(offset)
			done--
		}
	}
	scan.rows += all.NumRows()
	scan.leftOut += all.NumRows() - matching.NumRows()
	b.copier.rows.Add(done)
	earlier, err := b.numberCurrentRows(c, positions, last.earlierMs)
	if err != nil {
		return err
	}
	earlier.onlyMissing = scan.isRepeated
	return b.convertAndWrite(ctx, b.toRows, earlier)
}

// copyDeferredRows is the second step.
func (c *copier) copyDeferredRows(ctx context.Context, buckets []*bucketCopy) error {
	var cursors []*logCursor
	for _, b := range buckets {
		if b.scanned != nil && b.scanned.unwritten > 0 {
			cursors = append(cursors, &logCursor{copying: b, next: b.scanned.from, end: b.scanned.to})
		}
	}
	return c.mergeLogs(ctx, cursors, c.writeDeferredRows)
}

func (c *copier) writeDeferredRows(ctx context.Context, toRows *transform, changes logChunk) error {
	var all numberedRows
	var parts []arrow.RecordBatch
	var isDeferred []bool
	for i, batch := range changes.batches {
		b := changes.from[i]
		first := int(batch.offset - b.scanned.base)
		rows := int(batch.rows.NumRows())
		for row := range rows {
			isDeferred = append(isDeferred, bitutil.BitIsSet(b.scanned.deferred, first+row))
		}
		b.scanned.unwritten -= int64(bitutil.CountSetBits(b.scanned.deferred, first, rows))
		parts = append(parts, batch.rows)
		for _, o := range b.number(batch.rows, batch.commitMs).origins {
			o.writtenMs = batch.writtenMs
			all.origins = append(all.origins, o)
		}
		all.onlyMissing = all.onlyMissing || b.scanned.isRepeated
	}
	all.rows = arrowbatch.Concatenate(parts[0].Schema(), parts)
	deferred, err := all.filter(func(row int) bool { return isDeferred[row] })
	if err != nil {
		return err
	}
	c.rows.Add(deferred.rows.NumRows())
	return changes.from[0].convertAndWrite(ctx, toRows, deferred) // which names rows by their keys alone
}

// completeCurrentRows is the third step.
func (b *bucketCopy) completeCurrentRows(ctx context.Context) error {
	if b.scanned.unwritten > 0 {
		b.copier.rows.Add(b.scanned.unwritten - b.scanned.rows)
		if err := b.scanCurrentRows(ctx, 0); err != nil {
			return err
		}
	}
	if err := b.copyDeletes(ctx); err != nil {
		return err
	}
	b.addLeftOut(b.scanned.leftOut)
	b.at.Rows = b.scanned.rows
	b.at.Copied = true
	b.scanned = nil
	return nil
}

// copyDeletes gives a table with versioned deletes those that the old one remembers, which a scan of current rows does not show.
func (b *bucketCopy) copyDeletes(ctx context.Context) error {
	old := b.copier.attempt.old
	if !old.Options.VersionedDeletes {
		return nil
	}
	ticket := b.bucket.ticket(old)
	ticket.Snapshot = true
	ticket.Deleted = true
	return b.eachChunk(ctx, ticket, nil, func(c *chunk) (err error) {
		rows := c.rows()
		deletes := b.number(rows, b.copier.attempt.stagedMs())
		positions := sequence(int(rows.NumRows()))
		if len(c.deletedMs) == len(positions) { // unless the bucket's leader runs an earlier release
			// Each time needs a batch of its own, so they are rounded up. A further rebuild does not move them again.
			stepMs := max(old.Options.DeleteRetentionMs/256, 1)
			slices.SortStableFunc(positions, func(i, j int32) int { return cmp.Compare(c.deletedMs[i], c.deletedMs[j]) })
			for i, at := range positions {
				deletes.origins[i].deletedMs = (c.deletedMs[at] + stepMs - 1) / stepMs * stepMs
			}
		}
		if deletes.rows, err = arrowcast.Take(rows, positions); err != nil {
			return err
		}
		return b.writeDeletes(ctx, b.toKeys, deletes)
	})
}
