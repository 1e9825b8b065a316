package lakehost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

// yieldAfter is how long a reader keeps its row group between two reads while others wait for memory. So a slow client holds up no
// other, and one that reads several buckets in step cannot wait for itself.
const yieldAfter = 250 * time.Millisecond

// maxUnused is the same while nobody waits. A tail, for one, has gone on to the log.
const maxUnused = time.Minute

// history reads a log table's bucket from the lake. Consecutive reads share one reader, and must ask for the same columns.
type history struct {
	host *Host
	id   meta.BucketID

	mu       sync.Mutex        // held during a read, so that the timer finds the reader unused
	lake     *laketable.Table  // that reader reads
	reader   *laketable.Reader // nil if none is open
	rows     laketable.Rows    // what reader returned last
	rowBytes int64             // the mean size of those rows
	next     int64
	reserved int64       // bytes of Host.reads
	yield    *time.Timer // nil before the first read
	lastRead time.Time
}

// History returns the rows that the lake has of a log table's bucket. The caller closes it.
func (h *Host) History(id meta.BucketID) tableservice.History { return &history{host: h, id: id} }

// open returns the current lake and the definition to read it with.
func (h *history) open(ctx context.Context) (*laketable.Table, laketable.Definition, error) {
	lake, err := h.host.current(ctx, h.id.Table)
	if err != nil && !laketable.IsStoreFailure(err) {
		err = fmt.Errorf("%w: the lake's metadata cannot be read; 'tidemark table repair' rebuilds it: %w", logtablet.ErrDataLoss, err)
	}
	if err != nil {
		return nil, laketable.Definition{}, err
	}
	t, err := h.host.o.Catalog.ByID(h.id.Table)
	if err != nil {
		return nil, laketable.Definition{}, err
	}
	if lake == nil {
		return nil, laketable.Definition{}, tableservice.Errorf(tableservice.Unavailable, "table %q has no lake to read older rows from", t.Name)
	}
	return lake, definitionOf(t), nil
}

func (h *history) OffsetForTimestamp(ctx context.Context, ms int64) (int64, error) {
	lake, definition, err := h.open(ctx)
	if err != nil {
		return 0, err
	}
	offset, _, err := lake.OffsetForTime(ctx, definition, bucketOf(h.id), ms)
	return notPastLost(lake, bucketOf(h.id), offset), err
}

// notPastLost returns 0 for an offset that is merely the first which the lake has. The rows before it may be lost rather than trimmed,
// and then reads must fail instead of starting after them. Callers raise the result to the start of the bucket's extent.
func notPastLost(lake *laketable.Table, b laketable.Bucket, offset int64) int64 {
	if offset <= lake.Start(b) {
		return 0
	}
	return offset
}

func (h *history) Read(ctx context.Context, r tableservice.ReadRequest) (tableservice.ReadResult, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r.From != h.next {
		h.closeReader()
	}
	if h.reader == nil || r.From == h.rows.Next {
		if err := h.fetch(ctx, r); err != nil {
			h.closeReader()
			return tableservice.ReadResult{}, err
		}
	}
	h.lastRead = time.Now()
	if h.yield == nil {
		h.yield = time.AfterFunc(yieldAfter, h.yieldIfNeeded)
	}
	h.yield.Reset(yieldAfter)
	return h.take(r), nil
}

// take returns the next of the rows that have been fetched.
func (h *history) take(r tableservice.ReadRequest) tableservice.ReadResult {
	h.next = min(h.rows.Next, r.To)
	first, end := h.indexOf(r.From), h.indexOf(h.next)
	if h.rows.Batch == nil || first == end {
		return tableservice.ReadResult{Next: h.next, Counted: h.rows.Counted}
	}
	count := min(end-first, r.MaxRows, max(int64(r.MaxBytes)/h.rowBytes, 1))
	times := h.rows.Times[first:][:count]
	for i := 1; !r.Merge && i < len(times); i++ {
		if times[i] != times[0] {
			times = times[:i]
		}
	}
	count = int64(len(times))
	result := tableservice.ReadResult{
		Rows: h.rows.Batch.NewSlice(first, first+count), Version: &r.Columns, Next: r.From + count, CommitTimestamp: new(times[count-1]),
	}
	if h.rows.Offsets != nil {
		result.Offsets = h.rows.Offsets[first:][:count]
		result.Next = result.Offsets[count-1] + 1
	}
	h.next = result.Next
	return result
}

// indexOf returns how many of the fetched rows are below an offset.
func (h *history) indexOf(offset int64) int64 {
	if h.rows.Offsets == nil {
		return offset - h.rows.Offset
	}
	index, _ := slices.BinarySearch(h.rows.Offsets, offset)
	return int64(index)
}

// yieldIfNeeded gives up the row group of an unused reader if another one waits for memory. The next read fetches it again.
// A file that was sorted is not sorted again.
func (h *history) yieldIfNeeded() {
	if !h.mu.TryLock() { // the read sets the timer again
		return
	}
	defer h.mu.Unlock()
	_, waiting := h.host.reads.Used()
	unused := time.Since(h.lastRead)
	isNeeded := h.reserved > 0 && waiting > 0 && unused >= yieldAfter
	switch {
	case h.reader == nil:
	case isNeeded && h.reader.Suspend():
		h.release()
		h.yield.Reset(yieldAfter)
	case isNeeded || unused >= maxUnused:
		h.closeReader()
	default:
		h.yield.Reset(yieldAfter)
	}
}

// reserve exchanges the memory of the last row group for that of the next. It holds none while it waits.
func (h *history) reserve(ctx context.Context, bytes int64) error {
	h.rows = laketable.Rows{}
	h.release()
	bytes = h.host.reads.Share(bytes)
	if err := h.host.reads.Acquire(ctx, bytes); err != nil {
		return err
	}
	h.reserved = bytes
	return nil
}

func (h *history) release() {
	if h.reserved > 0 {
		h.host.reads.Release(h.reserved)
		h.reserved = 0
	}
}

// fetch reads the rows from an offset on. It moves to the current snapshot when it has exhausted an older one, or outlived it.
func (h *history) fetch(ctx context.Context, r tableservice.ReadRequest) (err error) {
	var failedIn string // the version of the lake
	for {
		if h.reader == nil {
			var definition laketable.Definition
			if h.lake, definition, err = h.open(ctx); err != nil {
				return h.explainOpen(ctx, r.From, err)
			}
			h.reader = h.lake.Read(definition, bucketOf(h.id), laketable.ReadOptions{
				From: r.From, To: r.To, Columns: r.Columns, Times: true, Filter: r.Filter, Count: r.Count, Limit: r.MaxRows, Reserve: h.reserve,
			})
		}
		h.rows, err = h.reader.Next(ctx)
		h.count(r)
		switch {
		case err == nil && h.rows.Batch != nil:
			h.rowBytes = bytesPerRow(h.rows.Batch)
			return nil
		case err == nil || ctx.Err() != nil || laketable.IsStoreFailure(err) || errors.Is(err, laketable.ErrStale):
			return err
		case h.lake.Pointer() == failedIn:
			return h.explain(r.From, err)
		}
		failedIn = h.lake.Pointer()
		h.closeReader()
		if err := jobrecord.CatchUp(ctx, h.host.o.Meta); err != nil { // a purge deletes files as soon as it has committed
			return err
		}
	}
}

// explainOpen returns the error for an offset of a lake that cannot be opened. One that is switched off is dropped with the removed
// rows that it kept for views, which must learn that those are gone.
func (h *history) explainOpen(ctx context.Context, offset int64, cause error) error {
	extent, err := tablethost.ExtentOf(h.host.o.Meta.View(), h.id)
	if err != nil || offset >= extent.Start || ctx.Err() != nil || laketable.IsStoreFailure(cause) {
		return cause
	}
	return logtablet.OutOfRange(offset, extent.Start, max(extent.Start, extent.Evicted))
}

// explain returns the error for an offset that the current snapshot cannot give.
func (h *history) explain(offset int64, cause error) error {
	view := h.host.o.Meta.View()
	extent, err := tablethost.ExtentOf(view, h.id)
	if err != nil {
		return err
	}
	t, exists := view.TableByID(h.id.Table)
	if _, bucketExists := view.Bucket(h.id); !exists || !bucketExists {
		return fmt.Errorf("bucket %s %w", h.id, tablecatalog.ErrNotFound)
	}
	if offset < extent.Start {
		return logtablet.OutOfRange(offset, extent.Start, h.lake.Offset(bucketOf(h.id)))
	}
	lacking := laketable.Range{From: offset, To: extent.Evicted}
	reason := "see 'tidemark table repair'"
	if unreadable, is := errors.AsType[*laketable.UnreadableError](cause); is {
		lacking.From = max(unreadable.Offsets.From, extent.Start)
		lacking.To = min(unreadable.Offsets.To, extent.Evicted)
		reason = unreadable.Err.Error() + "; " + reason
	} else if cause != io.EOF {
		return cause
	}
	if errors.Is(cause, laketable.ErrTrimmed) {
		reason = fmt.Sprintf("they are lost; read from offset %d on, or trim the bucket to it", lacking.To)
	}
	return tableservice.Errorf(tableservice.DataLoss, "the lake lacks %s of %s: %s", lacking, bucketName(t, h.id), reason)
}

func bytesPerRow(rows arrow.RecordBatch) int64 {
	var bytes int64
	for _, column := range rows.Columns() {
		bytes += int64(column.Data().SizeInBytes())
	}
	return max(bytes/max(rows.NumRows(), 1), 1)
}

func (h *history) count(r tableservice.ReadRequest) {
	read := h.reader.Counters()
	r.Counters.Files += read.Files - read.FilesSkipped
	r.Counters.FilesSkipped += read.FilesSkipped
	r.Counters.RowGroups += read.RowGroups - read.RowGroupsSkipped
	r.Counters.RowGroupsSkipped += read.RowGroupsSkipped
	r.Counters.RowsSkipped += read.RowsSkipped
	r.Counters.RowsRead += read.RowsFiltered
	r.Counters.BytesRead += read.BytesRead
}

func (h *history) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closeReader()
}

func (h *history) closeReader() {
	if h.yield != nil {
		h.yield.Stop()
	}
	if h.reader != nil {
		h.reader.Close()
	}
	h.reader = nil
	h.rows = laketable.Rows{}
	h.release()
}
