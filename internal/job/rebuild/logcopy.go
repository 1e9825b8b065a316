package rebuild

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

// logCopy writes the rows of one pass over a log table. One goroutine uses it at a time.
//
// The rows keep their commit times. Those never decrease within a bucket, and a new bucket may get rows of any old one, so all rows are
// written in the order of their times. They go with their offsets, so the staged buckets take each once.
type logCopy struct {
	copier    *copier
	positions *movedPositions
}

// logChunk is batches that are written together, and the bucket of each.
type logChunk struct {
	batches []logBatch
	from    []*bucketCopy
	bytes   int64
}

// copyLogs copies the buckets of a log table that are behind their ends.
func (c *copier) copyLogs(ctx context.Context, behind []*bucketCopy, ends map[bucket]int64, saves bool) error {
	var cursors []*logCursor
	for _, b := range behind {
		cursors = append(cursors, &logCursor{copying: b, next: b.at.Next, end: ends[b.bucket]})
	}
	l := &logCopy{copier: c, positions: newMovedPositions()}
	if err := c.mergeLogs(ctx, cursors, l.write); err != nil || !saves {
		return err
	}
	return l.positions.save(ctx)
}

// mergeLogs passes on the batches of some logs or changelogs in the order of their times. It reads the next chunk while write takes one.
func (c *copier) mergeLogs(ctx context.Context, cursors []*logCursor, write func(context.Context, *transform, logChunk) error) error {
	a := c.attempt
	toRows, err := a.plan.newTransform(a.old.Newest().Schema, a.staged.Newest().Schema)
	if err != nil {
		return err
	}
	const shares = 5 // the merge's buffer, the next chunk, and one that is held as read, joined and routed
	merge := &logMerge{attempt: a, cursors: cursors, limit: a.service.slotBytes() / shares}

	var writing errgroup.Group
	var current logChunk
	flush := func() error {
		if err := writing.Wait(); err != nil || len(current.batches) == 0 {
			return err
		}
		full := current
		current = logChunk{}
		writing.Go(func() error { return supervisor.Guard(a.log, func() error { return write(ctx, toRows, full) }) })
		return nil
	}
	err = merge.run(ctx, func(from *bucketCopy, batch logBatch) error {
		current.batches = append(current.batches, batch)
		current.from = append(current.from, from)
		current.bytes += heldBytes(batch.rows)
		if current.bytes < merge.limit {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return cmp.Or(writing.Wait(), err)
}

func (l *logCopy) write(ctx context.Context, toRows *transform, c logChunk) error {
	a := l.copier.attempt
	var parts []arrow.RecordBatch
	var count int64
	for _, batch := range c.batches {
		count += batch.rows.NumRows()
	}
	origins := make([]origin, 0, count)
	for i, batch := range c.batches {
		first := origin{from: &c.from[i].bucket, number: batch.offset, commitMs: batch.commitMs}
		parts = append(parts, batch.rows)
		origins = appendOrigins(origins, first, batch.rows.NumRows())
	}
	all := numberedRows{rows: arrowbatch.Concatenate(parts[0].Schema(), parts), origins: origins}
	var matching []int32
	var first int32
	err := a.updates.apply(all, func(part numberedRows) error {
		name := func(row int64) string { return part.origins[row].from.nameOffset(part.origins[row].number) }
		positions, err := a.convertAndWrite(ctx, toRows, part, name)
		for _, at := range positions {
			matching = append(matching, first+at)
		}
		first += int32(len(part.origins))
		return err
	})
	if err != nil {
		return err
	}

	var end int64
	for i, batch := range c.batches {
		rows := batch.rows.NumRows()
		end += rows
		matched, _ := slices.BinarySearch(matching, int32(end))
		matching = matching[matched:]
		b := c.from[i]
		b.addLeftOut(rows - int64(matched))
		b.at.Rows += rows
		l.positions.movePast(b, batch)
	}
	l.copier.rows.Add(end)
	return l.positions.saveIfDue(ctx)
}

// movedPositions has the buckets whose positions have moved since savedAt.
type movedPositions struct {
	unsaved map[*bucketCopy]bool
	savedAt time.Time
}

func newMovedPositions() *movedPositions {
	return &movedPositions{unsaved: map[*bucketCopy]bool{}, savedAt: time.Now()}
}

func (p *movedPositions) movePast(b *bucketCopy, written logBatch) {
	b.at.Next = written.offset + written.rows.NumRows()
	p.unsaved[b] = true
}

func (p *movedPositions) saveIfDue(ctx context.Context) error {
	if time.Since(p.savedAt) < saveInterval {
		return nil
	}
	return p.save(ctx)
}

func (p *movedPositions) save(ctx context.Context) error {
	var saving errgroup.Group
	saving.SetLimit(concurrentCalls)
	for b := range p.unsaved {
		saving.Go(func() error { return b.save(ctx) })
	}
	err := saving.Wait()
	clear(p.unsaved)
	p.savedAt = time.Now()
	return err
}
