package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A partition has two parts in the job, because a read that succeeds says nothing about why its records were not stored.
func readingPart(partition int32) string { return fmt.Sprint("reading partition ", partition) }
func storingPart(partition int32) string { return fmt.Sprint("storing partition ", partition) }

// probe returns nil once it is worth trying again what has failed.
type probe func(context.Context) error

// errPartitionsAdded ends a follower that merges partitions, or has to from now on. The next one begins at once.
var errPartitionsAdded = errors.New("the topic has gained partitions")

// startReaders starts reading the partitions that are not read yet.
func (f *follower) startReaders(ctx context.Context, partitions int32) error {
	merges := (f.def.Format == protocol.FormatDebezium || f.run.storedTimes != nil) && partitions > 1
	switch {
	case int(partitions) == len(f.readers):
	case merges && len(f.readers) > 0:
		return errPartitionsAdded
	case merges:
		f.startMerger(ctx, partitions)
	}
	for partition := int32(len(f.readers)); partition < partitions; partition++ {
		f.readers = append(f.readers, f.startReader(ctx, partition, nil))
	}
	return nil
}

// startReader reads a partition from its position, after the backoff of its last failure to be stored. ready may be nil.
func (f *follower) startReader(ctx context.Context, partition int32, ready probe) *reader {
	ctx, stop := context.WithCancel(ctx)
	w := f.worker
	started := &reader{worker: w, input: f.run.input, budget: f.run.budget, queue: f.queue, partition: partition, stop: stop}
	started.next = w.tracker.position(partition).Next
	f.reading.Go(func() {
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
			return started.read(w.o.AsCreator(ctx, w.def.Creator))
		})
	})
	return started
}

// hold takes a partition whose records cannot be stored out of the round, and replaces its reader. That voids its queued chunks.
// Merged partitions wait for each other, so then the run ends.
func (f *follower) hold(ctx context.Context, partition int32, cause error, ready probe) {
	if f.merged {
		f.halted = cmp.Or(f.halted, fmt.Errorf("%s: %w", storingPart(partition), cause))
		return
	}
	if f.held[partition] {
		return
	}
	clear(f.run.positions)
	f.held[partition] = true
	f.worker.job.Report(storingPart(partition), cause)
	f.worker.tracker.touch()
	f.readers[partition].stop()
	f.readers[partition] = f.startReader(ctx, partition, ready)
}

// isVoid reports whether a chunk was read before its partition was held.
func (f *follower) isVoid(c chunk) bool { return f.readers[c.from.partition] != c.from }

// bucketProbe asks a bucket's leader for its state. A write would wait for the leader too, but make the whole round wait with it.
func (f *follower) bucketProbe(table *tablecatalog.Table, to routing.Target) probe {
	return func(ctx context.Context) error {
		current, err := f.run.table()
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
		if _, err := f.o.Tables.Buckets.BucketState(ctx, bucket); err != nil {
			return atBucket(table, to, err)
		}
		return nil
	}
}
