package rebuild

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// netChanges reduces a range of a changelog to the rows whose keys are to be deleted, and those that are to be stored after that.
// Unless the new table has the same key, an update may move its row, so it deletes the one before.
func netChanges(rows arrow.RecordBatch, changes []byte, key []string, keepsKey bool) (deletes, upserts []int32) {
	keys := rowcodec.NewKeys(rows, key)
	changedLater := map[string]bool{}
	var encoded []byte
	for row, change := range slices.Backward(changes) {
		if change == arrowbatch.UpdateBefore && keepsKey {
			continue
		}
		encoded = keys.Append(encoded[:0], row)
		switch {
		case change == arrowbatch.Delete, change == arrowbatch.UpdateBefore:
			deletes = append(deletes, int32(row))
		case !changedLater[string(encoded)]:
			upserts = append(upserts, int32(row))
		}
		changedLater[string(encoded)] = true
	}
	slices.Reverse(deletes)
	slices.Reverse(upserts)
	return deletes, upserts
}

// Each time needs a batch of its own, which may be too slow to catch up with the writers. So once pausesWithExactTimes have failed, the
// rows of a chunk all get the latest of their times.
const pausesWithExactTimes = 2

// changeCopy writes the changes of one pass over a primary-key table, in the order of their times. One goroutine uses it at a time.
type changeCopy struct {
	copier    *copier
	toKeys    *transform
	positions *movedPositions
}

// copyChanges takes buckets whose current rows have been copied.
func (c *copier) copyChanges(ctx context.Context, behind []*bucketCopy, ends map[bucket]int64, saves bool) error {
	a := c.attempt
	toKeys, err := a.plan.newKeyTransform(a.old.Newest().Schema, a.staged.Newest().Schema)
	if err != nil {
		return err
	}
	var cursors []*logCursor
	for _, b := range behind {
		cursors = append(cursors, &logCursor{copying: b, next: b.at.Next, end: ends[b.bucket], needsAll: true})
	}
	changes := &changeCopy{copier: c, toKeys: toKeys, positions: newMovedPositions()}
	if err := c.mergeLogs(ctx, cursors, changes.write); err != nil || !saves || c.touched != nil {
		return err
	}
	return changes.positions.save(ctx)
}

func (c *changeCopy) write(ctx context.Context, toRows *transform, chunk logChunk) error {
	var parts []arrow.RecordBatch
	var changes []byte
	var batchOf []int32
	leftOut := make([]int64, len(chunk.batches))
	for i, batch := range chunk.batches {
		rows, matching, more, err := c.copier.attempt.plan.where.applyToChanges(ctx, batch.rows, batch.changes, chunk.from[i].at.ScannedAt-batch.offset)
		if err != nil {
			return err
		}
		parts = append(parts, rows)
		changes = append(changes, matching...)
		batchOf = append(batchOf, slices.Repeat([]int32{int32(i)}, len(matching))...)
		leftOut[i] = more
	}
	matching := chunkChanges{chunk: chunk, rows: arrowbatch.Concatenate(parts[0].Schema(), parts), changes: changes, batchOf: batchOf}
	if err := c.apply(ctx, toRows, matching); err != nil {
		return err
	}
	for i, batch := range chunk.batches {
		chunk.from[i].addLeftOut(leftOut[i])
		c.positions.movePast(chunk.from[i], batch)
	}
	if c.copier.touched != nil {
		return nil
	}
	return c.positions.saveIfDue(ctx)
}

// chunkChanges is those changes of a chunk that match the condition. batchOf has the index in the chunk of each one's batch.
type chunkChanges struct {
	chunk   logChunk
	rows    arrow.RecordBatch
	changes []byte
	batchOf []int32
}

// number returns the rows at some positions, with their times and the next numbers of their buckets.
func (c chunkChanges) number(positions []int32) (numberedRows, error) {
	origins := make([]origin, len(positions))
	for i, at := range positions {
		batch := c.batchOf[at]
		b := c.chunk.from[batch]
		origins[i] = origin{from: &b.bucket, number: b.numbered, commitMs: c.chunk.batches[batch].commitMs, writtenMs: c.chunk.batches[batch].writtenMs}
		b.numbered++
	}
	rows, err := take(c.rows, positions)
	return numberedRows{rows: rows, origins: origins}, err
}

func (c *changeCopy) apply(ctx context.Context, toRows *transform, all chunkChanges) error {
	a := c.copier.attempt
	b := all.chunk.from[0] // which names rows by their keys alone
	deleted, stored := netChanges(all.rows, all.changes, a.old.Options.PrimaryKey, a.plan.keepsKey())
	deletes, err := all.number(deleted)
	if err != nil {
		return err
	}
	for i, o := range deletes.origins {
		if a.old.Options.VersionedDeletes {
			deletes.origins[i].deletedMs = o.commitMs
		}
		deletes.origins[i].commitMs = all.chunk.batches[0].commitMs // since they precede all rows
		deletes.origins[i].writtenMs = 0
	}
	if err := b.writeDeletes(ctx, c.toKeys, deletes); err != nil || len(stored) == 0 {
		return err
	}
	upserts, err := all.number(stored)
	if err != nil {
		return err
	}
	if a.worker.pauses >= pausesWithExactTimes {
		for i := range upserts.origins {
			upserts.origins[i].commitMs = upserts.origins[len(stored)-1].commitMs
			upserts.origins[i].writtenMs = 0
		}
	}
	if c.copier.touched != nil {
		parts, err := c.toKeys.apply(upserts.rows, b.bucket.nameRows(a.old, upserts.rows, 0))
		if err != nil {
			return err
		}
		c.copier.touched.add(parts, a.plan.options.PrimaryKey)
	}
	return b.convertAndWrite(ctx, toRows, upserts)
}

// writeDeletes deletes the new keys of old rows.
func (b *bucketCopy) writeDeletes(ctx context.Context, toKeys *transform, deleted numberedRows) error {
	if len(deleted.origins) == 0 {
		return nil
	}
	a := b.copier.attempt
	parts, err := toKeys.apply(deleted.rows, b.bucket.nameRows(a.old, deleted.rows, 0))
	if b.copier.touched != nil {
		b.copier.touched.add(parts, a.plan.options.PrimaryKey)
	}
	origins := deleted.origins
	for _, keys := range parts {
		deletes := numberedRows{rows: arrowcast.Pad(keys, a.staged.Newest().Schema), origins: origins[:keys.NumRows()], deletes: true}
		origins = origins[keys.NumRows():]
		if err := a.write(ctx, deletes); err != nil {
			return err
		}
	}
	return err
}
