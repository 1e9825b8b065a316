package lakehost

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// The buckets of a partition of a primary-key table begin to share their files after a small round that has changed several of them.
// The owner then fetches their changes and writes the files itself. They stop sharing when that is too much for one node. The limits
// are far enough apart that a partition does not go back and forth.
const (
	shareFromBuckets = 4
	shareUpToChanges = 10_000
	shareUpToAdded   = 1 << 20  // bytes of Parquet in the round
	shareUpToBytes   = 32 << 20 // of the partition's files

	maxSharedBytes  = 2 * shareUpToBytes
	maxFetchedBytes = 8 << 20 // of the partition's changelogs in a round
)

// fetched is the reply to a task with FetchBytes. Without batches, the changes are larger than that or have been trimmed.
type fetched struct {
	Batches []arrowbatch.Batch `json:"batches"`
}

// source takes the batches out of f one by one.
func (f *fetched) source(table *tablecatalog.Table) laketable.Source {
	return func(context.Context) (laketable.Batch, error) {
		if len(f.Batches) == 0 {
			return laketable.Batch{}, io.EOF
		}
		stored := f.Batches[0]
		f.Batches = f.Batches[1:]
		return decodeBatch(table, stored)
	}
}

// fetchChanges reads what a task with FetchBytes asks for.
func fetchChanges(ctx context.Context, log *logtablet.Tablet, t task) (reply fetched, err error) {
	if hw := log.HighWatermark(); hw < t.End {
		return reply, tableservice.Errorf(tableservice.Unavailable, "the log has reached offset %d, not %d", hw, t.End)
	}
	room := t.FetchBytes
	for next := t.From; next < t.End; {
		read, err := log.Read(ctx, logtablet.ReadRequest{From: next, To: t.End, MaxBytes: room})
		if errors.Is(err, logtablet.ErrOffsetOutOfRange) {
			return fetched{}, nil
		}
		if err != nil {
			return fetched{}, err
		}
		for _, batch := range read.Batches {
			room -= len(batch)
		}
		if room <= 0 {
			return fetched{}, nil
		}
		reply.Batches = append(reply.Batches, read.Batches...)
		next = read.Next
	}
	return reply, nil
}

// sharedPartition is the work of one commit on a partition whose buckets share their files.
type sharedPartition struct {
	round   *round
	targets []target
	// unreachable says that some bucket of the partition has no leader that answers.
	unreachable bool

	changes []laketable.Change
	failed  bucketErrors
}

// splitShared takes the targets out whose buckets share files, and groups them by partition.
func (r *round) splitShared(targets []target, failed bucketErrors) (own []target, shared []*sharedPartition) {
	byID := map[meta.PartitionID]*sharedPartition{}
	for _, t := range targets {
		if !r.lake.Shares(bucketOf(t.id)) {
			own = append(own, t)
			continue
		}
		if byID[t.id.Partition] == nil {
			byID[t.id.Partition] = &sharedPartition{round: r, failed: bucketErrors{}}
			shared = append(shared, byID[t.id.Partition])
		}
		byID[t.id.Partition].targets = append(byID[t.id.Partition].targets, t)
	}
	for id := range failed {
		if p := byID[id.Partition]; p != nil {
			p.unreachable = true
		}
	}
	return own, shared
}

// writeShared returns the changes of partitions with shared files, and adds to the buckets that have failed.
func (r *round) writeShared(ctx context.Context, partitions []*sharedPartition, failed bucketErrors) (changes []laketable.Change) {
	firsts := make([]target, len(partitions))
	for i, p := range partitions {
		firsts[i] = p.targets[0]
	}
	whole := r.host.eachBucket(firsts, func(i int) error { return partitions[i].write(ctx) })
	for i, p := range partitions {
		maps.Copy(failed, p.failed)
		for _, t := range p.targets {
			failed.add(t.id, whole[firsts[i].id])
		}
		changes = append(changes, p.changes...)
	}
	return changes
}

func (p *sharedPartition) write(ctx context.Context) error {
	r := p.round
	outgrown := r.lake.Bytes(bucketOf(p.targets[0].id).Shared()) > maxSharedBytes
	if outgrown && !p.unreachable && p.unshare(ctx) == nil {
		return nil
	}
	var behind []target // buckets whose changes cannot be applied to the shared files
	cause := r.host.admitted(ctx, 2*maxFetchedBytes, func() (err error) {
		behind, err = p.applyChangelogs(ctx)
		return err
	})
	if cause != nil && (laketable.IsStoreFailure(cause) || errors.Is(cause, laketable.ErrStale)) {
		return cause
	}
	if cause != nil { // a damaged file, which the current rows replace
		behind = p.targets
	}
	if len(behind) == 0 {
		return nil
	}
	err := tableservice.Errorf(tableservice.Unavailable, "it shares its files with a bucket that has failed")
	if !p.unreachable && len(p.failed) == 0 {
		err = p.unshare(ctx)
	}
	for _, t := range behind {
		if err != nil {
			p.failed.add(t.id, errors.Join(cause, err))
		}
	}
	return nil
}

// applyChangelogs fetches the buckets' changes and applies them. It returns the buckets whose changes are too large or trimmed. If
// those can be had from the current rows instead, it applies none.
func (p *sharedPartition) applyChangelogs(ctx context.Context) (behind []target, err error) {
	r := p.round
	replies := make([]*fetched, len(p.targets))
	p.failed = r.host.eachBucket(p.targets, func(i int) (err error) {
		t := p.targets[i]
		request := task{From: r.lake.Offset(bucketOf(t.id)), End: t.end, FetchBytes: maxFetchedBytes / len(p.targets)}
		replies[i], err = askLeader[fetched](ctx, r.host, r.state, t.id, request)
		return err
	})
	if err := jobrecord.CatchUp(ctx, r.host.o.Meta); err != nil {
		return nil, err
	}
	table, err := r.host.o.Catalog.ByID(r.table.ID) // which has the schemas of all those batches
	if err != nil {
		return nil, err
	}
	sources := map[laketable.Bucket]laketable.Source{}
	for i, reply := range replies {
		switch {
		case reply == nil:
		case len(reply.Batches) == 0:
			behind = append(behind, p.targets[i])
		default:
			sources[bucketOf(p.targets[i].id)] = reply.source(table)
		}
	}
	unshares := len(behind) > 0 && !p.unreachable && len(p.failed) == 0
	if len(sources) == 0 || unshares {
		return behind, nil
	}
	index, err := r.host.keyIndex()
	if err != nil {
		return nil, err
	}
	p.changes, err = r.lake.AppendShared(ctx, r.host.definition(table), sources, laketable.AppendOptions{Index: index})
	return behind, err
}

// unshare replaces the shared files by files of each bucket, which its leader writes from the current rows. It needs all leaders.
func (p *sharedPartition) unshare(ctx context.Context) error {
	r := p.round
	ends := map[meta.BucketID]int64{}
	for _, t := range p.targets {
		ends[t.id] = t.end
	}
	buckets := bucketsOf(r.table.Table, p.targets[0].id.Partition)
	for i, b := range buckets {
		buckets[i].end = max(ends[b.id], r.lake.Offset(bucketOf(b.id)))
	}
	changes, failed := r.write(ctx, buckets, task{Rebuild: true})
	if len(failed) > 0 {
		return failed.join(r.table.Table)
	}
	for i, change := range changes {
		changes[i].From = r.lake.Offset(change.Bucket)
		if change.To < changes[i].From {
			return tableservice.Errorf(tableservice.Unavailable, "the current rows have not reached offset %d", changes[i].From)
		}
	}
	p.changes = append(changes, r.lake.Unshare(r.host.definition(r.table), bucketOf(p.targets[0].id)))
	return nil
}

func bucketsOf(t *meta.Table, id meta.PartitionID) (buckets []target) {
	if p, exists := t.Partition(id); exists {
		for n := range p.Buckets() {
			buckets = append(buckets, target{id: meta.BucketID{Table: t.ID, Partition: id, Bucket: n}})
		}
	}
	return buckets
}

// roundSize is what a round has written for the buckets of a partition, each by itself.
type roundSize struct {
	buckets        int
	changes, bytes int64
}

// measure adds changes that leaders have written to the round's sizes.
func (r *round) measure(changes []laketable.Change) {
	if !r.table.Keyed() {
		return
	}
	if r.sizes == nil {
		r.sizes = map[meta.PartitionID]roundSize{}
	}
	for _, change := range changes {
		id := bucketID(r.table.Table, change.Bucket).Partition
		size := r.sizes[id]
		size.buckets++
		size.changes += change.To - change.From
		for _, f := range change.Added {
			size.bytes += f.Bytes
		}
		r.sizes[id] = size
	}
}

// shareFiles lets the buckets of the partitions share their files for which this round shows that it pays, until a deadline. A file
// that cannot be read is left to the maintenance of its bucket to report.
func (r *round) shareFiles(ctx context.Context, deadline time.Time) error {
	var changes []laketable.Change
	for _, id := range slices.Sorted(maps.Keys(r.sizes)) {
		size := r.sizes[id]
		if size.buckets < shareFromBuckets || size.changes > shareUpToChanges || size.bytes > shareUpToAdded || time.Now().After(deadline) {
			continue
		}
		var buckets []laketable.Bucket
		var bytes int64
		failing := false
		for _, t := range bucketsOf(r.table.Table, id) {
			buckets = append(buckets, bucketOf(t.id))
			bytes += r.lake.Bytes(bucketOf(t.id))
			failing = failing || r.owner.copying.isFailing(t.id) || r.owner.maintaining.isFailing(t.id)
		}
		if len(buckets) == 0 || bytes > shareUpToBytes || failing {
			continue
		}
		_ = r.host.admitted(ctx, min(minTaskBytes+parquetExpansion*bytes, taskBytes), func() error {
			shared, err := r.lake.Share(ctx, r.host.definition(r.table), buckets)
			if err == nil {
				changes = append(changes, shared...)
			}
			return err
		})
	}
	r.sizes = nil
	if len(changes) == 0 {
		return nil
	}
	return r.commit(ctx, changes, time.Time{})
}
