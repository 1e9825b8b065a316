package ingest

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/tidemark-io/tidemark/internal/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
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

// run is one attempt of a worker, from its progress to a change of the definition or the first error that is not a partition's own.
type run struct {
	worker *worker
	o      *Options    // the service's
	def    *definition // the worker's
	log    *slog.Logger
	input  input
	// source is the id under which buckets keep the offsets of the run's rows.
	source uint64

	// converter serves the round that is stored, and ahead decodes the next one meanwhile.
	converter  *convert.Converter
	ahead      *convert.Converter
	budget     budget
	roundBytes int64
	queue      chan chunk
	readers    []*reader      // the current one of each partition
	reading    sync.WaitGroup // also those that were replaced
	// held has the partitions that were taken out of the current round.
	held map[int32]bool
	// merged means that a [merger] reads the partitions. halted is then the first error that would hold one of them.
	merged bool
	halted error
	// positions has what [run.bucketPositions] has found.
	positions map[routing.Target]map[int32]int64
	history   eventHistory
	// draft is the table of a dry run, and otherwise nil.
	draft *tablecatalog.Table
	// optionsFit means that the first records, taken together, go with the options of a new table.
	optionsFit bool
	// redefined means that the definition has a newer version, whose worker goes on. This run stores nothing more.
	redefined bool
}

func newRun(w *worker) *run {
	share := min(w.o.MemoryBytes/2, maxRunBytes)
	r := &run{
		worker: w, o: w.o, def: w.def, log: w.log, input: input{worker: w}, source: w.def.Source,
		roundBytes: share / roundsPerRun, queue: make(chan chunk, queuedChunks), held: map[int32]bool{},
		positions: map[routing.Target]map[int32]int64{}, history: eventHistory{seed: maphash.MakeSeed(), shared: sharedByPartition{}},
	}
	if w.def.isReplaying() {
		r.source = w.def.Replay.Run
	}
	if w.def.TableID == 0 {
		share = min(share, sampleBytes)
	}
	r.budget = budget{share: semaphore.NewWeighted(share), node: w.service.memory}
	r.converter = r.newConverter(w.def.Truncation)
	r.ahead = r.newConverter(w.def.Truncation)
	return r
}

// newConverter returns one that skips the changes before a truncation, which may be nil.
func (r *run) newConverter(t *truncation) *convert.Converter {
	c := convert.New(r.def.IngestionSpec, r.worker.schemas(), r.roundBytes)
	if t != nil {
		c.SkipBefore(t.Order)
	}
	if r.def.TableID == 0 {
		return c
	}
	if table, err := r.table(); err == nil { // otherwise the first round reports it
		c.SetTableOptions(table.Options)
	}
	return c
}

// work returns nil only when the definition has changed.
func (r *run) work(ctx context.Context) error {
	if err := r.checkEarlierTopics(ctx); err != nil {
		return err
	}
	if pending := r.def.pendingRestart(); pending != nil {
		return r.clearTable(ctx, pending)
	}
	if r.def.isReplaying() {
		return r.replay(ctx)
	}
	err := r.follow(ctx)
	if errors.Is(err, errPartitionsAdded) {
		return newRun(r.worker).work(ctx)
	}
	return err
}

// follow stores the records of the topic as they come.
func (r *run) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer r.drain()
	defer cancel()
	saved, _ := r.worker.tracker.snapshot()
	r.history.shared = resumeShared(saved.Positions)
	// What a check looks at is in the metadata, so an idle run sleeps until that changes. It checks a moment later, which bounds the
	// cost of a busy log and lets the node apply new ACLs first.
	checks := time.NewTimer(checkInterval)
	defer checks.Stop()
	var changes <-chan struct{} // nil while a check is due
	seen := r.o.Meta.Changes()
	sampled := r.def.TableID != 0
	for !r.redefined {
		if err := r.check(ctx); err != nil {
			return err
		}
		select {
		case c := <-r.queue:
			if !sampled && (c.isGap() || c.count() < sampleRecords) {
				r.worker.job.Wait(ctx, sampleTime, nil) // the round checks ctx
			}
			sampled = true
			if err := r.storeRounds(ctx, c); err != nil {
				return err
			}
		case <-changes:
			changes = nil
			seen = r.o.Meta.Changes()
			checks.Reset(checkInterval)
		case <-checks.C:
			changes = seen
			checks.Reset(idleInterval)
			// Without a table, the records that could not create it may still be on their way.
			if r.def.TableID != 0 || r.worker.tracker.lag() == 0 {
				r.worker.job.Report(supervisor.Whole, nil)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// storeRounds stores rounds as long as chunks are queued. Each is decoded while the one before it waits for the object store.
func (r *run) storeRounds(ctx context.Context, first chunk) error {
	current := r.decodeRound(ctx, r.gather(first))
	for current != nil {
		var next *round
		var decoding sync.WaitGroup
		if len(r.queue) > 0 && r.def.TableID != 0 {
			chunks := r.gather(<-r.queue)
			decoding.Go(func() { next = r.decodeRound(ctx, chunks) })
		}
		err := supervisor.Guard(r.log, func() error { return r.storeRound(ctx, current) })
		r.releaseRound(current)
		decoding.Wait()
		if err == nil && next != nil {
			err = r.check(ctx)
		}
		if err != nil || r.redefined {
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
	if r.def.TableID != 0 {
		if _, err := r.table(); err != nil {
			return err
		}
	}
	topic, err := r.input.topic()
	if err != nil {
		return err
	}
	return r.startReaders(ctx, topic.Partitions())
}

func (r *run) checkRights(ctx context.Context) error {
	if err := r.def.checkCreator(ctx); err != nil {
		return err
	}
	return r.def.authorize(ctx)
}

func (r *run) table() (*tablecatalog.Table, error) {
	if r.draft != nil {
		return r.draft, nil
	}
	t, err := r.o.Catalog.ByID(r.def.TableID)
	if tableservice.KindOf(err) == tableservice.NotFound {
		return nil, fmt.Errorf("table %q was dropped; %s", r.def.Table, r.def.restartHint())
	}
	return t, err
}

// redefine stores a changed copy of the definition, which ends the run. If someone else was first, the next worker decides again.
func (r *run) redefine(ctx context.Context, change func(*definition)) error {
	r.worker.save(ctx)
	r.worker.job.Restarting(supervisor.Whole, errRedefined)
	changed := *r.def
	change(&changed)
	ctx, cancel := context.WithTimeout(ctx, tableservice.CallTimeout)
	defer cancel()
	err := r.worker.service.store(ctx, &changed)
	if err != nil && !errors.Is(err, errChanged) {
		return err
	}
	r.redefined = true
	return nil
}

// gather returns the chunks of a round, without waiting for more.
func (r *run) gather(first chunk) []chunk {
	chunks := []chunk{first}
	size := first.bytes
	for size < r.roundBytes && len(r.queue) > 0 {
		c := <-r.queue
		chunks = append(chunks, c)
		size += c.bytes
	}
	return chunks
}

// drain waits for the readers, whose context has ended, and frees what they have read.
func (r *run) drain() {
	r.reading.Wait()
	for len(r.queue) > 0 {
		c := <-r.queue
		r.budget.release(&c.bytes)
	}
}
