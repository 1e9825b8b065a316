package rebuild

import (
	"cmp"
	"context"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const saveInterval = 2 * time.Second

// bucketCopy has the position in one bucket of the old table, and copies the bucket if it has a primary key; for logs, see [logCopy].
// One goroutine uses it at a time: while a chunk is written, the scan touches only the next chunk.
//
// A primary-key bucket is copied as its current rows and then its changes from an offset that is no later. That may be repeated from
// any saved position, because the last change of each key decides.
type bucketCopy struct {
	copier *copier
	bucket bucket

	key     string
	at      position
	version uint64 // of the key; 0 while there is no position
	// isSaved means that this attempt has stored the position.
	isSaved bool
	// numbered is the number for the next row that is made of a primary-key bucket.
	numbered int64

	// scanned is set while the current rows have been read, and are not all written.
	scanned *rowScan

	toRows, toKeys *transform // only within withTransforms
}

// chunk is consecutive batches of a scan.
type chunk struct {
	parts     []arrow.RecordBatch
	deletedMs []int64 // of versioned deletes
	writtenMs []int64 // of current rows, if the ticket asks for them
	bytes     int64
}

// rows joins the parts at its first call.
func (c *chunk) rows() arrow.RecordBatch {
	if len(c.parts) > 1 {
		c.parts = []arrow.RecordBatch{arrowbatch.Concatenate(c.parts[0].Schema(), c.parts)}
	}
	return c.parts[0]
}

// heldBytes estimates the memory of rows that are copied, with their origins and the positions of routing.
func heldBytes(rows arrow.RecordBatch) int64 {
	const rowBytes, columnBytes = 40, 512
	return int64(kvtablet.BatchBytes(rows)) + rowBytes*rows.NumRows() + columnBytes*rows.NumCols()
}

func (b *bucketCopy) isBehind(end int64) bool {
	return b.at.Next < end || (b.copier.attempt.old.Keyed() && !b.at.Copied && end > 0)
}

func (b *bucketCopy) withTransforms(work func() error) (err error) {
	a := b.copier.attempt
	defer func() {
		b.toRows = nil
		b.toKeys = nil
	}()
	if b.toRows, err = a.plan.newTransform(a.old.Newest().Schema, a.staged.Newest().Schema); err != nil {
		return err
	}
	if b.toKeys, err = a.plan.newKeyTransform(a.old.Newest().Schema, a.staged.Newest().Schema); err != nil {
		return err
	}
	return work()
}

func (b *bucketCopy) save(ctx context.Context) (err error) {
	b.version, err = jobrecord.Swap(ctx, b.copier.attempt.o.Meta, b.key, b.version, b.at, errOtherOwner)
	b.isSaved = true
	return err
}

// eachChunk reads the next chunk while write takes one. begin, unless it is nil, gets the offset of the first batch.
func (b *bucketCopy) eachChunk(ctx context.Context, ticket flightrpc.Scan, begin func(offset int64) error, write func(*chunk) error) error {
	a := b.copier.attempt
	var writing errgroup.Group
	current := &chunk{}
	flush := func() error {
		if err := writing.Wait(); err != nil || len(current.parts) == 0 {
			return err
		}
		full := current
		current = &chunk{}
		writing.Go(func() error { return supervisor.Guard(a.log, func() error { return write(full) }) })
		return nil
	}
	err := a.service.scan(ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
		if begin != nil {
			if err := begin(info.BaseOffset); err != nil {
				return err
			}
			begin = nil
		}
		if rows.NumRows() == 0 {
			return nil
		}
		current.parts = append(current.parts, rows)
		current.deletedMs = append(current.deletedMs, info.DeletedMs...)
		current.writtenMs = append(current.writtenMs, info.WrittenMs...)
		current.bytes += heldBytes(rows)
		if current.bytes < b.copier.chunkBytes {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return cmp.Or(writing.Wait(), err)
}

// convertAndWrite stores the rows that match the condition.
func (b *bucketCopy) convertAndWrite(ctx context.Context, toRows *transform, all numberedRows) error {
	a := b.copier.attempt
	_, err := a.convertAndWrite(ctx, toRows, all, b.bucket.nameRows(a.old, all.rows, 0))
	return err
}

// addLeftOut counts rows that do not match the condition.
func (b *bucketCopy) addLeftOut(rows int64) {
	b.at.LeftOut += rows
	b.copier.leftOut.Add(rows)
}

// number gives rows the next numbers, and a commit time unless that is 0.
func (b *bucketCopy) number(rows arrow.RecordBatch, commitMs int64) numberedRows {
	first := origin{from: &b.bucket, number: b.numbered, commitMs: commitMs}
	b.numbered += rows.NumRows()
	return numberedRows{rows: rows, origins: appendOrigins(nil, first, rows.NumRows())}
}
