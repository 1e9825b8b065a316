package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/security/auth"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
	"github.com/tidemark-io/tidemark/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A partition has two parts in the job, because a read that succeeds says nothing about why its records were not stored.
func readingPart(partition int32) string { return fmt.Sprint("reading partition ", partition) }
func storingPart(partition int32) string { return fmt.Sprint("storing partition ", partition) }

// probe returns nil once it is worth trying again what has failed.
type probe func(context.Context) error

// errPartitionsAdded ends a run that merges partitions, or has to from now on. The next one begins at once.
var errPartitionsAdded = errors.New("the topic has gained partitions")

// startReaders starts reading the partitions that are not read yet.
func (r *run) startReaders(ctx context.Context, partitions int32) error {
	merges := r.def.Format == protocol.FormatDebezium && partitions > 1
	switch {
	case int(partitions) == len(r.readers):
	case merges && len(r.readers) > 0:
		return errPartitionsAdded
	case merges:
		r.startMerger(ctx, partitions)
	}
	for partition := int32(len(r.readers)); partition < partitions; partition++ {
		r.readers = append(r.readers, r.startReader(ctx, partition, nil))
	}
	return nil
}

// startReader reads a partition from its position, after the backoff of its last failure to be stored. ready may be nil.
func (r *run) startReader(ctx context.Context, partition int32, ready probe) *reader {
	ctx, stop := context.WithCancel(ctx)
	w := r.worker
	started := &reader{worker: w, input: r.input, budget: r.budget, queue: r.queue, partition: partition, stop: stop}
	started.next = w.tracker.position(partition).Next
	r.reading.Go(func() {
		part := storingPart(partition)
		for w.job.Wait(ctx, w.job.Backoff(part), nil) && ready != nil {
			err := ready(ctx)
			if err == nil || ctx.Err() != nil {
				break
			}
			w.job.Report(part, err)
			w.tracker.touch()
		}
		w.job.Retry(ctx, readingPart(partition), func(ctx context.Context) error {
			defer w.tracker.touch()
			return started.read(w.asCreator(ctx))
		})
	})
	return started
}

// hold takes a partition whose records cannot be stored out of the round, and replaces its reader. That voids its queued chunks.
// Merged partitions wait for each other, so then the run ends.
func (r *run) hold(ctx context.Context, partition int32, cause error, ready probe) {
	if r.merged {
		r.halted = cmp.Or(r.halted, fmt.Errorf("%s: %w", storingPart(partition), cause))
		return
	}
	if r.held[partition] {
		return
	}
	clear(r.positions)
	r.held[partition] = true
	r.worker.job.Report(storingPart(partition), cause)
	r.worker.tracker.touch()
	r.readers[partition].stop()
	r.readers[partition] = r.startReader(ctx, partition, ready)
}

// isVoid reports whether a chunk was read before its partition was held.
func (r *run) isVoid(c chunk) bool { return r.readers[c.from.partition] != c.from }

// bucketProbe asks a bucket's leader for its state. A write would wait for the leader too, but make the whole round wait with it.
func (r *run) bucketProbe(table *tablecatalog.Table, to routing.Target) probe {
	return func(ctx context.Context) error {
		current, err := r.table()
		if err != nil {
			return nil // the run ends for that
		}
		id, exists := current.FindPartition(to.Partition)
		if !exists {
			return nil
		}
		bucket := protocol.Bucket{Table: uint64(table.ID), Bucket: to.Bucket}
		if id != meta.NoPartition {
			bucket.Partition = new(int64(id))
		}
		ctx, cancel := context.WithTimeout(auth.WithoutSession(ctx), tableservice.CallTimeout)
		defer cancel()
		if _, err := r.o.Tables.BucketState(ctx, bucket); err != nil {
			return atBucket(table, to, err)
		}
		return nil
	}
}
