package ingest

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/table/textnumbers"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
)

const (
	queuedChunks = 4096
	// checkInterval is how soon an idle ingestion notices new partitions, a dropped table and lost rights.
	checkInterval = time.Second
	// sampleTime is how long a first round of fewer than sampleRecords waits for more, from which a new table's types are inferred.
	sampleTime    = 250 * time.Millisecond
	sampleRecords = 1000
)

// follower stores the records of a topic as they come, from the worker's progress to a change of the definition or the first error
// that is not a partition's own.
type follower struct {
	run    *run
	worker *worker
	o      *Options
	def    *definition // the worker's
	log    *slog.Logger

	// ahead decodes the next round while the run's converter serves the one that is stored.
	ahead   *convert.Converter
	queue   chan chunk
	pace    pace
	readers []*reader      // the current one of each partition
	reading sync.WaitGroup // also those that were replaced
	// held has the partitions that were taken out of the current round.
	held map[int32]bool
	// merged means that a [merger] reads the partitions. halted is then the first error that would hold one of them.
	merged bool
	halted error
	// firstEnds has what [follower.hasPassedFirstEnd] has found.
	firstEnds map[int32]int64
	// numbers is used only within updates of the progress.
	numbers textnumbers.Finder
}

func newFollower(r *run) *follower {
	f := &follower{
		run: r, worker: r.worker, o: r.o, def: r.def, log: r.log,
		ahead: r.newConverter(r.def.Truncation), queue: make(chan chunk, queuedChunks), held: map[int32]bool{},
		pace: pace{awaited: r.worker.awaited}, firstEnds: map[int32]int64{},
	}
	if f.def.Refills == "" { // otherwise its table is being built already
		r.mayWait = func(record *convert.Record) bool {
			return !f.def.skips(record.Partition, record.Offset) && !f.wasRejected(record)
		}
	}
	return f
}

// wasRejected reports whether an earlier attempt has put a record into the errors table.
func (f *follower) wasRejected(record *convert.Record) bool {
	return f.readers[record.Partition].rejected[record.Offset]
}

// follow returns nil only when the definition has changed.
func (f *follower) follow(ctx context.Context) (err error) {
	if f.run.storedTimes, err = f.run.loadStoredTimes(ctx); err != nil {
		return fmt.Errorf("reading the times of the rows: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer f.drain()
	defer cancel()
	saved, _ := f.worker.tracker.snapshot()
	f.run.events.Resume(saved.RepartitionedMs, saved.sharingTransactions())
	f.run.keyEvidence = saved.KeyEvidence
	// What a check looks at is in the metadata, so an idle run sleeps until that changes. It checks a moment later, which bounds the
	// cost of a busy log and lets the node apply new ACLs first.
	checks := time.NewTimer(checkInterval)
	defer checks.Stop()
	var changes <-chan struct{} // nil while a check is due
	seen := f.o.Meta.Changes()
	sampled := f.def.TableID != 0
	for !f.run.redefined {
		if err := f.check(ctx); err != nil || f.run.redefined {
			return err
		}
		select {
		case c := <-f.queue:
			if !sampled && (c.isGap() || c.count() < sampleRecords) {
				f.worker.job.Wait(ctx, sampleTime, nil) // the round checks ctx
			}
			sampled = true
			if err := f.storeRounds(ctx, c); err != nil {
				return err
			}
		case <-changes:
			changes = nil
			seen = f.o.Meta.Changes()
			checks.Reset(checkInterval)
		case <-checks.C:
			changes = seen
			checks.Reset(idleInterval)
			// Without a table, the records that could not create it may still be on their way.
			if f.def.TableID != 0 || f.worker.tracker.lag() == 0 {
				f.worker.job.Report(supervisor.Whole, nil)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// storeRounds stores a round, and more as long as they are full and chunks are queued. Each of those is decoded while the one before it
// waits for the object store.
func (f *follower) storeRounds(ctx context.Context, first chunk) error {
	chunks, isFull := f.pace.gather(ctx, first, f.queue, f.run.roundBytes)
	current := f.decodeRound(ctx, chunks)
	for current != nil {
		var next *round
		var decoding sync.WaitGroup
		if isFull && len(f.queue) > 0 && f.def.TableID != 0 {
			decoding.Go(func() {
				chunks, isFull = f.pace.gather(ctx, <-f.queue, f.queue, f.run.roundBytes)
				next = f.decodeRound(ctx, chunks)
			})
		}
		err := supervisor.Guard(f.log, func() error { return f.storeRound(ctx, current) })
		f.releaseRound(current)
		decoding.Wait()
		if err == nil && next != nil {
			err = f.check(ctx)
		}
		if err != nil || f.run.redefined {
			f.releaseRound(next)
			return err
		}
		current = next
	}
	return nil
}

// check fails if the ingestion cannot go on, redefines it after a rewind, and starts the readers of new partitions.
func (f *follower) check(ctx context.Context) error {
	if err := f.run.checkRights(ctx); err != nil {
		return err
	}
	if f.def.TableID != 0 {
		if _, err := f.run.table(); err != nil {
			return err
		}
	}
	topic, err := f.run.input.topic()
	if err != nil {
		return err
	}
	if err := f.restartAfterRewinds(ctx, topic); err != nil || f.run.redefined {
		return err
	}
	return f.startReaders(ctx, topic.Partitions())
}

// drain waits for the readers, whose context has ended, and frees what they have read.
func (f *follower) drain() {
	f.reading.Wait()
	for len(f.queue) > 0 {
		c := <-f.queue
		f.run.budget.release(&c.bytes)
	}
}
