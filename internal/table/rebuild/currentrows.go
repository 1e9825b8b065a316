package rebuild

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/bitutil"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/rowcodec"
)

// A current row of a primary-key table keeps the time of its last change, which only the changelog knows. Times never decrease within a
// new bucket, so the copy has three steps, each for all buckets:
//
//  1. The rows are scanned. Those with a recent change are deferred. The others are written, with a time that is not before theirs.
//  2. The changelogs are merged by time, and the deferred rows are written from there.
//  3. If a changelog has lost deferred rows meanwhile, its bucket is scanned again. They get new times.

// rowScan is the result of the first step for one bucket.
type rowScan struct {
	rows, leftOut int64
	// isRepeated means that the staged table may have some of the rows.
	isRepeated bool
	// deferred has a bit for each offset in [from, to). unwritten counts the deferred rows that the staged table still lacks.
	from, to  int64
	deferred  []byte
	unwritten int64
}

// scanCurrentRows sets b.scanned. It searches at most recentLimit changes for the times of the rows.
func (b *bucketCopy) scanCurrentRows(ctx context.Context, recentLimit int64) error {
	a := b.copier.attempt
	scan := &rowScan{isRepeated: b.version != 0}
	var recent recentChanges
	begin := func(offset int64) error {
		err := b.saveScanOffset(ctx, offset)
		if err != nil || recentLimit == 0 {
			return err
		}
		recent, err = a.readRecentChanges(ctx, b.bucket, offset, recentLimit)
		scan.from = recent.from
		scan.to = recent.to
		scan.deferred = make([]byte, bitutil.BytesForBits(recent.to-recent.from))
		return err
	}
	if b.copier.touched != nil {
		b.copier.touched.addCopy()
	}
	ticket := b.bucket.ticket(a.old)
	ticket.Snapshot = true
	err := b.eachChunk(ctx, ticket, begin, func(c *chunk) error { return b.writeOrDefer(ctx, c.rows(), scan, &recent) })
	if err == nil {
		b.scanned = scan
	}
	return err
}

func (b *bucketCopy) saveScanOffset(ctx context.Context, offset int64) error {
	if err := b.copier.checkSchema(ctx); err != nil {
		return err
	}
	// An earlier scan may have stored rows that were changed since, so its offset stays.
	if b.version == 0 || offset < b.at.Next {
		b.at.Next = offset
	}
	if b.copier.attempt.plan.where != nil {
		b.at.ScannedAt = offset
	}
	return b.save(ctx)
}

func (b *bucketCopy) writeOrDefer(ctx context.Context, all arrow.RecordBatch, scan *rowScan, recent *recentChanges) error {
	a := b.copier.attempt
	matching, _, err := a.plan.where.apply(ctx, all)
	if err != nil {
		return err
	}
	keys := rowcodec.NewKeys(matching, a.old.Options.PrimaryKey)
	var key []byte
	earlier, err := b.number(matching, recent.earlierMs).filter(func(row int) bool {
		key = keys.Append(key[:0], row)
		index, isRecent := recent.find(key)
		if isRecent {
			bitutil.SetBit(scan.deferred, index)
		}
		return !isRecent
	})
	if err != nil {
		return err
	}
	deferred := matching.NumRows() - earlier.rows.NumRows()
	scan.rows += all.NumRows()
	scan.leftOut += all.NumRows() - matching.NumRows()
	scan.unwritten += deferred
	b.copier.rows.Add(all.NumRows() - deferred)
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
		first := int(batch.offset - b.scanned.from)
		rows := int(batch.rows.NumRows())
		for row := range rows {
			isDeferred = append(isDeferred, bitutil.BitIsSet(b.scanned.deferred, first+row))
		}
		b.scanned.unwritten -= int64(bitutil.CountSetBits(b.scanned.deferred, first, rows))
		parts = append(parts, batch.rows)
		all.origins = append(all.origins, b.number(batch.rows, batch.commitMs).origins...)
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
	return b.eachChunk(ctx, ticket, nil, func(c *chunk) error {
		rows := c.rows()
		positions := sequence(int(rows.NumRows()))
		if len(c.deletedMs) != len(positions) { // the bucket's leader runs an earlier release
			return b.writeDeletes(ctx, rows, positions, nil)
		}
		// Each time needs a batch of its own, so they are rounded up. A further rebuild does not move them again.
		stepMs := max(old.Options.DeleteRetentionMs/256, 1)
		for i, ms := range c.deletedMs {
			c.deletedMs[i] = (ms + stepMs - 1) / stepMs * stepMs
		}
		slices.SortStableFunc(positions, func(i, j int32) int { return cmp.Compare(c.deletedMs[i], c.deletedMs[j]) })
		return b.writeDeletes(ctx, rows, positions, c.deletedMs)
	})
}
