package lakehost

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/lakestate"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
)

const (
	readBytes    = 2 << 20
	minTaskBytes = 8 << 20
	// Estimates of the memory that one stored byte takes while it is rewritten.
	logExpansion     = 8
	parquetExpansion = 32
)

// task asks a bucket's leader for the rows that a lake lacks, at least those below End. The reply is a [laketable.Change], or
// null if they were trimmed.
type task struct {
	Prefix      string `json:"prefix"`
	MetadataKey string `json:"metadata_key"`
	End         int64  `json:"end"`
	// Rebuild asks for the rows of a repair, whatever the lake has: the current ones, or those of the log in [From, End).
	Rebuild bool  `json:"rebuild,omitempty"`
	From    int64 `json:"from,omitempty"`
	// FetchBytes asks for a changelog's batches in [From, End) instead, if they have no more bytes. The reply is a [fetched].
	FetchBytes int `json:"fetch_bytes,omitempty"`
	// Locate, with FetchBytes, asks for the rows that those changes replace instead. The reply is a [laketable.Positions].
	Locate bool `json:"locate,omitempty"`
}

// WriteBucket writes the next rows of a bucket that this node leads. The files mean nothing until the owner commits them.
func (h *Host) WriteBucket(ctx context.Context, id meta.BucketID, request json.RawMessage) (json.RawMessage, error) {
	var t task
	if err := json.Unmarshal(request, &t); err != nil {
		return nil, tableservice.Errorf(tableservice.Invalid, "bad task: %v", err)
	}
	ctx, done, err := h.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	state, err := lakestate.Get(h.o.Meta.View(), id.Table)
	if err != nil {
		return nil, err
	}
	if state.Version == 0 || state.Dropped || state.Prefix != t.Prefix || state.MetadataKey != t.MetadataKey {
		return nil, tableservice.Errorf(tableservice.Aborted, "%v", lakestate.ErrConflict)
	}
	if t.FetchBytes == 0 { // it waits for memory with its bucket open, which hundreds must not do at once
		if err := h.writes.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer h.writes.Release(1)
	}
	w := &bucketWriter{host: h, id: id, task: t, end: t.End}
	if w.bucket, err = h.tablets.Reader(ctx, id); err != nil {
		return nil, err
	}
	defer w.bucket.Release()
	if t.FetchBytes > 0 {
		if err := w.bucket.Log.EnsureInDataStore(ctx, t.End); err != nil {
			return nil, err
		}
		reply, err := fetchChanges(ctx, w.bucket.Log, t)
		if err != nil {
			return nil, err
		}
		if t.Locate {
			return h.replyWithPositions(ctx, state, id, t, &reply)
		}
		return json.Marshal(reply)
	}
	if w.lake, err = h.baseOf(ctx, id.Table, state, t); err != nil {
		return nil, err
	}
	var change *laketable.Change
	err = h.admitted(ctx, w.memory(), func() error {
		return supervisor.Guard(h.o.Log, func() (err error) {
			change, err = w.write(ctx)
			return err
		})
	})
	if errors.Is(err, failing.ErrPanic) {
		return nil, fmt.Errorf("a batch before offset %d may be malformed: %w", w.next, err)
	}
	if err == nil && change != nil { // a lake that got ahead of its log would skip the rows that get those offsets next
		err = w.bucket.Log.EnsureInDataStore(ctx, change.To)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(change)
}

// baseOf returns the version of the lake that a task adds to. That of a repair is empty, since the real one may not be readable.
func (h *Host) baseOf(ctx context.Context, id meta.TableID, state lakestate.State, t task) (*laketable.Table, error) {
	if !t.Rebuild {
		return h.load(ctx, id, state)
	}
	storage, err := h.storage(ctx, state.Prefix)
	return laketable.Blank(storage, pointerOf(state)), err
}

// enter makes Close interrupt a call and wait until it calls done.
func (h *Host) enter(ctx context.Context) (_ context.Context, done func(), err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.life.Err() != nil {
		return nil, nil, tableservice.ErrShutdown
	}
	h.calls.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(h.life, cancel)
	return ctx, func() {
		stop()
		cancel()
		h.calls.Done()
	}, nil
}

func (h *Host) keyIndex() (_ *laketable.Index, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.index == nil {
		h.index, err = laketable.OpenIndex(h.o.IndexDir, h.o.IndexBytes)
	}
	return h.index, err
}

// bucketWriter does one task.
type bucketWriter struct {
	host   *Host
	id     meta.BucketID
	task   task
	bucket *tablethost.Bucket
	lake   *laketable.Table
	table  *tablecatalog.Table

	next, end int64
	unread    []arrowbatch.Batch
}

// memory estimates what the task takes, so that many small ones can wait for the object store together.
func (w *bucketWriter) memory() int64 {
	log := w.bucket.Log.Summary()
	from := w.lake.Offset(bucketOf(w.id))
	if w.bucket.KV != nil && from < log.LogStart {
		return taskBytes
	}
	share := float64(w.end-max(from, log.LogStart)) / float64(max(log.HighWatermark-log.LogStart, 1))
	return min(minTaskBytes+int64(max(share, 0)*float64(log.Bytes))*logExpansion, taskBytes)
}

func (w *bucketWriter) write(ctx context.Context) (_ *laketable.Change, err error) {
	if hw := w.bucket.Log.HighWatermark(); hw < w.end {
		return nil, tableservice.Errorf(tableservice.Unavailable, "the log has reached offset %d, not %d", hw, w.end)
	}
	if w.table, err = w.host.o.Catalog.ByID(w.id.Table); err != nil {
		return nil, err
	}
	for {
		start := w.bucket.Log.LogStart()
		change, err := w.writeFrom(ctx, start)
		if tableservice.KindOf(err) != tableservice.OutOfRange || w.bucket.Log.LogStart() == start { // else trimmed meanwhile
			return change, err
		}
	}
}

func (w *bucketWriter) writeFrom(ctx context.Context, logStart int64) (_ *laketable.Change, err error) {
	w.unread = nil
	w.next, err = w.host.missingFrom(w.table.Table, w.lake, w.id)
	if w.task.Rebuild && w.bucket.KV == nil {
		w.next = max(w.next, w.task.From, logStart)
	}
	if err != nil || w.next >= w.end {
		return nil, err
	}
	var options laketable.AppendOptions
	if w.bucket.KV != nil {
		if w.next == 0 || w.next < logStart {
			return w.writeCurrentRows(ctx)
		}
		if options.Index, err = w.host.keyIndex(); err != nil {
			return nil, err
		}
	}
	change, err := w.lake.Append(ctx, w.host.definition(w.table), bucketOf(w.id), w.nextBatch, options)
	if err == nil && change.Empty() {
		err = fmt.Errorf("no rows were written from offset %d", w.next)
	}
	return &change, err
}

// nextBatch is a [laketable.Source] of the log.
func (w *bucketWriter) nextBatch(ctx context.Context) (laketable.Batch, error) {
	if w.next >= w.end {
		return laketable.Batch{}, io.EOF
	}
	if len(w.unread) == 0 {
		read, err := w.bucket.Log.Read(ctx, logtablet.ReadRequest{From: w.next, To: w.end, MaxBytes: readBytes})
		if err != nil {
			return laketable.Batch{}, err
		}
		w.unread = read.Batches
	}
	batch, err := decodeBatch(w.table, w.unread[0])
	if err != nil {
		return laketable.Batch{}, err
	}
	w.unread = w.unread[1:]
	end := batch.Offset + batch.Rows.NumRows()
	from := w.next - batch.Offset        // after a trim inside the batch
	to := min(w.end, end) - batch.Offset // a repair may end inside one too
	batch.Rows = batch.Rows.NewSlice(from, to)
	batch.Offset = w.next
	if batch.Changes != nil {
		batch.Changes = batch.Changes[from:to]
	}
	w.next = end
	return batch, nil
}

func decodeBatch(t *tablecatalog.Table, stored arrowbatch.Batch) (laketable.Batch, error) {
	header := stored.Header()
	version, err := t.Version(header.SchemaID)
	if err != nil {
		return laketable.Batch{}, err
	}
	message, err := stored.Message()
	if err != nil {
		return laketable.Batch{}, err
	}
	rows, err := message.DecodeTrusted(version.Schema)
	if err != nil {
		return laketable.Batch{}, err
	}
	batch := laketable.Batch{Rows: rows, SchemaID: header.SchemaID, Offset: header.BaseOffset, Time: header.Timestamp}
	if !stored.AppendOnly() {
		batch.Changes = stored.Changes()
	}
	return batch, nil
}

// writeCurrentRows replaces what the lake has of a primary-key bucket, whose changelog cannot or need not be followed.
func (w *bucketWriter) writeCurrentRows(ctx context.Context) (*laketable.Change, error) {
	scan, err := w.bucket.KV.Scan()
	if err != nil {
		return nil, err
	}
	defer scan.Close()
	if scan.Offset <= w.next {
		return nil, tableservice.Errorf(tableservice.Unavailable, "the current rows have not reached offset %d", w.end)
	}
	if w.table, err = w.host.o.Catalog.ByID(w.id.Table); err != nil { // which has every schema that the scan knows
		return nil, err
	}
	change, err := w.lake.Replace(ctx, w.host.definition(w.table), bucketOf(w.id), func(context.Context) (laketable.Batch, error) {
		rows, err := scan.Next(math.MaxInt64)
		if err == nil && rows.NumRows() == 0 {
			err = io.EOF
		}
		return laketable.Batch{Rows: rows.RecordBatch, SchemaID: rows.Version.ID}, err
	}, scan.Offset)
	return &change, err
}
