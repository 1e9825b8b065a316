package ingest

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// maxRunBytes bounds the records that one ingestion holds: a round that is stored, one that is decoded, and one that is read.
	maxRunBytes  = 64 << 20
	roundsPerRun = 3
	// sampleBytes bounds them while there is no table. These are read again once there is one.
	sampleBytes  = 4 * readReservation
	queuedChunks = 4096
	// checkInterval is how soon an idle ingestion notices new partitions, a dropped table and lost rights.
	checkInterval = time.Second
	// sampleTime is how long a first round of fewer than sampleRecords waits for more, from which a new table's types are inferred.
	sampleTime    = 250 * time.Millisecond
	sampleRecords = 1000
)

// run is one attempt of a worker, from its progress to the first error that is not a partition's own.
type run struct {
	*worker
	// converter serves the round that is stored, and ahead decodes the next one meanwhile.
	converter, ahead *convert.Converter
	chunks           chan chunk
	// share is taken before the node's memory.
	share      *semaphore.Weighted
	roundBytes int64
	readers    sync.WaitGroup
	partitions int32 // that have a reader
	// optionsFit means that the first records, taken together, go with the options of a new table.
	optionsFit bool
}

func (w *worker) runOnce(ctx context.Context) error {
	share := min(w.o.MemoryBytes/2, maxRunBytes)
	r := &run{worker: w, chunks: make(chan chunk, queuedChunks), roundBytes: share / roundsPerRun}
	if w.TableID == 0 {
		share = min(share, sampleBytes)
	}
	r.share = semaphore.NewWeighted(share)
	r.converter, r.ahead = r.newConverter(w.Truncation), r.newConverter(w.Truncation)
	if pending := w.pendingRestart(); pending != nil {
		return r.clearTable(ctx, pending)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer r.drain()
	defer cancel()
	checks := time.NewTicker(checkInterval)
	defer checks.Stop()
	for sampled := w.TableID != 0; ; {
		if err := r.check(ctx); err != nil {
			return err
		}
		select {
		case c := <-r.chunks:
			if !sampled && (c.rows == nil || c.rows.NumRows() < sampleRecords) {
				_ = backoff.Sleep(ctx, sampleTime) // the round checks ctx
			}
			sampled = true
			if err := r.storeRounds(ctx, c); err != nil {
				return err
			}
		case <-checks.C:
			if w.lag() == 0 {
				w.recovered(wholeIngestion)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// newConverter returns one that skips the changes before a truncation, which may be nil.
func (r *run) newConverter(t *truncation) *convert.Converter {
	c := convert.New(r.IngestionSpec, r.o.Schemas, r.roundBytes)
	if t != nil {
		c.SkipBefore(t.Order)
	}
	return c
}

// storeRounds stores rounds as long as chunks are queued. Each is decoded while the one before it waits for the object store.
func (r *run) storeRounds(ctx context.Context, first chunk) error {
	for current := r.decodeRound(ctx, r.gather(first)); current != nil; {
		var next *round
		var decoding sync.WaitGroup
		if len(r.chunks) > 0 && r.TableID != 0 {
			chunks := r.gather(<-r.chunks)
			decoding.Go(func() { next = r.decodeRound(ctx, chunks) })
		}
		err := r.guarded(ctx, func(ctx context.Context) error { return r.storeRound(ctx, current) })
		r.releaseRound(current)
		decoding.Wait()
		if err == nil && next != nil {
			err = r.check(ctx)
		}
		if err != nil {
			r.releaseRound(next)
			return err
		}
		current = next
	}
	return nil
}

// check fails if the ingestion cannot go on, and starts the readers of new partitions.
func (r *run) check(ctx context.Context) error {
	if err := r.checkRights(ctx); err != nil {
		return err
	}
	if r.TableID != 0 {
		if _, err := r.table(); err != nil {
			return err
		}
	}
	topic, err := r.topic()
	if err != nil {
		return err
	}
	for ; r.partitions < topic.Partitions(); r.partitions++ {
		partition := &reader{run: r, bucket: protocol.Bucket{Topic: r.Topic, Bucket: r.partitions}, next: r.position(r.partitions).Next}
		r.readers.Go(func() { r.retry(ctx, partition.bucket.Bucket, partition.read) })
	}
	return nil
}

func (w *worker) checkRights(ctx context.Context) error {
	if err := auth.FromContext(ctx).CheckRevoked(); err != nil {
		return fmt.Errorf("its creator %s has no rights: %w", w.Creator.Principal, err)
	}
	return w.authorize(ctx)
}

func (w *worker) topic() (*meta.Topic, error) {
	if topic, ok := w.o.Meta.View().TopicByID(w.TopicID); ok {
		return topic, nil
	}
	return nil, fmt.Errorf("topic %q was deleted; once it exists again, %s", w.Topic, w.restartHint())
}

func (w *worker) table() (*tablecatalog.Table, error) {
	t, err := w.o.Catalog.ByID(w.TableID)
	if tableservice.KindOf(err) == tableservice.NotFound {
		return nil, fmt.Errorf("table %q was dropped; %s", w.Table, w.restartHint())
	}
	return t, err
}

// gather returns the chunks of a round, without waiting for more.
func (r *run) gather(first chunk) []chunk {
	chunks := []chunk{first}
	for size := first.held; size < r.roundBytes && len(r.chunks) > 0; {
		c := <-r.chunks
		chunks, size = append(chunks, c), size+c.held
	}
	return chunks
}

// drain waits for the readers, whose context has ended, and frees what they have read.
func (r *run) drain() {
	r.readers.Wait()
	for len(r.chunks) > 0 {
		c := <-r.chunks
		r.release(&c.held)
	}
}

func (r *run) acquire(ctx context.Context, n int64) error {
	if err := r.share.Acquire(ctx, n); err != nil {
		return err
	}
	err := r.memory.Acquire(ctx, n)
	if err != nil {
		r.share.Release(n)
	}
	return err
}

func (r *run) tryAcquire(n int64) bool {
	if !r.share.TryAcquire(n) {
		return false
	}
	acquired := r.memory.TryAcquire(n)
	if !acquired {
		r.share.Release(n)
	}
	return acquired
}

// release frees what a counter holds, and clears it.
func (r *run) release(held *int64) {
	r.memory.Release(*held)
	r.share.Release(*held)
	*held = 0
}
