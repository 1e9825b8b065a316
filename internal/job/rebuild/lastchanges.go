package rebuild

import (
	"bytes"
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/extsort"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// However little memory there is, so many changes of a bucket are searched, and so many bytes of keys sorted at once.
const minSearchedChanges, minSortBytes = 1 << 12, 1 << 16

// lastChanges finds the last change of each current row of a bucket. It sorts the keys of the changelog, and merges them with a
// scan of the rows. Call begin, then finish, then find. Its sorter must be closed.
type lastChanges struct {
	copying *bucketCopy
	// sorter has the offset of each key's last upsert in [from, to).
	sorter   extsort.Sorter
	from, to int64
	// earlierMs is a time in ms since 1970 that no change before from is after.
	earlierMs int64
	// isUnused makes it find nothing.
	isUnused bool
}

func newLastChanges(b *bucketCopy) *lastChanges {
	a := b.copier.attempt
	sorter := extsort.Sorter{
		Dir: a.o.SortDir, MemoryBytes: int(max(2*b.copier.chunkBytes, minSortBytes)), Combine: func(a, b int64) int64 { return max(a, b) },
	}
	return &lastChanges{copying: b, sorter: sorter, earlierMs: a.stagedMs(), isUnused: true}
}

// begin reads at most limit changes before an offset. That may take long, so the scan of the rows should not be open yet.
func (l *lastChanges) begin(ctx context.Context, to, limit int64) error {
	state, err := l.copying.copier.attempt.o.Tables.Buckets.BucketState(ctx, tableservice.WireBucket(l.copying.bucket.id))
	if err != nil {
		return err
	}
	l.isUnused = false
	l.from = max(state.LogStart, to-limit)
	l.to = l.from
	if l.from == state.LogStart && state.TrimmedMs > 0 {
		l.earlierMs = min(l.earlierMs, state.TrimmedMs)
	}
	return l.readUpTo(ctx, to)
}

// finish reads the remaining changes before the offset of the scan.
func (l *lastChanges) finish(ctx context.Context, to int64) error {
	if err := l.readUpTo(ctx, to); err != nil || l.isUnused {
		return err
	}
	return l.sorter.Finish()
}

// readUpTo gives up if the changes are damaged or cannot be sorted, since the current rows do not need them.
func (l *lastChanges) readUpTo(ctx context.Context, to int64) error {
	if l.isUnused || to <= l.to {
		return nil
	}
	a := l.copying.copier.attempt
	ticket := l.copying.bucket.rangeTicket(a.old, l.to, to)
	ticket.Columns = a.old.Options.PrimaryKey
	ticket.Merge = false // which would lose the times
	l.to = to
	err := a.service.scan(ctx, ticket, l.add)
	if kind := tableservice.KindOf(err); kind == tableservice.DataLoss || kind == tableservice.OutOfRange || errors.Is(err, extsort.ErrTemporaryFile) {
		a.log.Warn("rows get new times, since their changelog cannot be searched", "bucket", l.copying.bucket.id, "error", err)
		l.isUnused = true
		l.earlierMs = a.stagedMs()
		return nil
	}
	return err
}

func (l *lastChanges) add(rows arrow.RecordBatch, info protocol.Batch) error {
	if rows.NumRows() == 0 {
		return nil
	}
	l.earlierMs = min(l.earlierMs, info.CommitTimestamp)
	keys := rowcodec.NewKeys(rows, l.copying.copier.attempt.old.Options.PrimaryKey)
	var key []byte
	for row, change := range info.Changes {
		if change != arrowbatch.Insert && change != arrowbatch.UpdateAfter {
			continue
		}
		key = keys.Append(key[:0], row)
		if err := l.sorter.Add(extsort.Record{Key: key, Number: info.BaseOffset + int64(row)}); err != nil {
			return err
		}
	}
	return nil
}

// find returns the offset of the last upsert of an encoded key, or -1. The keys of the calls must ascend.
func (l *lastChanges) find(key []byte) (int64, error) {
	for !l.isUnused && !l.sorter.IsDone() && bytes.Compare(l.sorter.NextKey(), key) <= 0 {
		last, err := l.sorter.Next()
		if err != nil || bytes.Equal(last.Key, key) {
			return last.Number, err
		}
	}
	return -1, nil
}
