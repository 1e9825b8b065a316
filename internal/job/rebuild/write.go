package rebuild

import (
	"bytes"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	// concurrentWrites is high, because each mostly waits for the object store.
	concurrentWrites = 64
	// attemptShift puts the attempt above the count in the numbers of a primary-key bucket's rows, which fences earlier attempts.
	attemptShift = 40
)

// origin says where a row comes from. A staged bucket keeps the highest number of each old bucket, and refuses those up to it.
type origin struct {
	from *bucket
	// number is the offset in a log.
	number int64
	// commitMs is the commit time that the row keeps, in ms since 1970, or 0 if it gets a new one.
	commitMs int64
	// deletedMs is the same for the time from which a versioned delete is remembered.
	deletedMs int64
	// writtenMs is the same for the time from which a row expires, where 0 stands for its commit time.
	writtenMs int64
}

func (o origin) hasTimesOf(other origin) bool {
	return o.commitMs == other.commitMs && o.deletedMs == other.deletedMs && o.writtenMs == other.writtenMs
}

// appendOrigins appends those of some consecutive rows.
func appendOrigins(origins []origin, first origin, rows int64) []origin {
	origins = slices.Grow(origins, int(rows))
	for range rows {
		origins = append(origins, first)
		first.number++
	}
	return origins
}

func originsAt(all []origin, positions []int32) []origin {
	if len(positions) == len(all) {
		return all
	}
	origins := make([]origin, len(positions))
	for i, at := range positions {
		origins[i] = all[at]
	}
	return origins
}

// numberedRows are rows with their origins. The numbers of each old bucket ascend, and so do the commit times.
type numberedRows struct {
	rows    arrow.RecordBatch
	origins []origin
	deletes bool
	// retracts makes the deletes a [kvtablet.Retraction], which ignores the numbers.
	retracts bool
	// onlyMissing leaves out the rows whose keys the staged table has, so that a repeated scan does not give them later times.
	onlyMissing bool
}

// filter returns the rows for which keeps is true. It asks for each in order.
func (n numberedRows) filter(keeps func(row int) bool) (_ numberedRows, err error) {
	var positions []int32
	for row := range n.origins {
		if keeps(row) {
			positions = append(positions, int32(row))
		}
	}
	n.origins = originsAt(n.origins, positions)
	n.rows, err = take(n.rows, positions)
	return n, err
}

func (n numberedRows) slice(from, to int) numberedRows {
	n.rows = n.rows.NewSlice(int64(from), int64(to))
	n.origins = n.origins[from:to]
	return n
}

// ranges returns what the source of a batch of the rows has.
func (n numberedRows) ranges() (ranges []arrowbatch.SourceRange) {
	if n.retracts {
		return []arrowbatch.SourceRange{kvtablet.Retraction()}
	}
	indexOf := map[*bucket]int{}
	at := 0
	for row, o := range n.origins {
		if row == 0 || o.from != n.origins[row-1].from {
			if _, isKnown := indexOf[o.from]; !isKnown {
				indexOf[o.from] = len(ranges)
				ranges = append(ranges, arrowbatch.SourceRange{Partition: int32(o.from.stream), First: o.number})
			}
			at = indexOf[o.from]
		}
		ranges[at].Last = o.number
	}
	return ranges
}

// convertAndWrite stores those rows of the old table that match the condition, and returns their positions.
func (a *attempt) convertAndWrite(ctx context.Context, toRows *transform, all numberedRows, name func(row int64) string) ([]int32, error) {
	rows, positions, err := a.selectRows(ctx, all)
	if err != nil {
		return nil, err
	}
	parts, err := toRows.apply(rows, nameAt(positions, name))
	if err != nil {
		return nil, err
	}
	origins := originsAt(all.origins, positions)
	for _, part := range parts {
		stored := numberedRows{rows: part, origins: origins[:part.NumRows()], onlyMissing: all.onlyMissing}
		origins = origins[part.NumRows():]
		if a.plan.keepRule != nil && !a.old.Keyed() {
			if stored, err = a.withoutDuplicates(ctx, stored); err != nil {
				return nil, err
			}
		}
		if err := a.write(ctx, stored); err != nil {
			return nil, err
		}
	}
	return positions, nil
}

func (a *attempt) selectRows(ctx context.Context, all numberedRows) (arrow.RecordBatch, []int32, error) {
	if changes := a.record.Changes; changes != nil {
		return changes.Removed.apply(all)
	}
	return a.plan.where.apply(ctx, all.rows)
}

// write returns once rows with the staged table's schema are durable there.
func (a *attempt) write(ctx context.Context, all numberedRows) error {
	a.rounder.Round(len(all.origins), func(row int) *int64 { return &all.origins[row].commitMs }, a.o.Now().UnixMilli())
	groups, err := a.route(all)
	if err != nil {
		return refused(err)
	}
	writes, ctx := errgroup.WithContext(ctx)
	writes.SetLimit(concurrentWrites)
	for to, rows := range groups {
		writes.Go(func() error {
			return supervisor.Guard(a.log, func() error { return a.writeBucket(ctx, to, rows) })
		})
	}
	return writes.Wait()
}

// route groups rows by their new bucket. Without a bucket key, the old bucket picks the new one, since a row must always go to the same.
func (a *attempt) route(all numberedRows) (map[routing.Target]numberedRows, error) {
	options := a.staged.Options
	isHashed := len(options.BucketKey) > 0
	if !isHashed {
		options.Buckets = 1
	}
	groups, err := routing.New(options).Route(all.rows)
	if err != nil {
		return nil, err
	}
	routed := map[routing.Target]numberedRows{}
	for _, g := range groups {
		group := all
		group.rows = g.Rows
		if g.Positions != nil {
			group.origins = originsAt(all.origins, g.Positions)
		}
		if isHashed || a.staged.Buckets == 1 {
			routed[g.Target] = group
			continue
		}
		byBucket := map[int32][]int32{}
		for row, o := range group.origins {
			n := o.from.id.Bucket % a.staged.Buckets
			byBucket[n] = append(byBucket[n], int32(row))
		}
		for n, positions := range byBucket {
			part := group
			part.origins = originsAt(group.origins, positions)
			if part.rows, err = take(group.rows, positions); err != nil {
				return nil, err
			}
			routed[routing.Target{Partition: g.Partition, Bucket: n}] = part
		}
	}
	return routed, nil
}

// writeBucket stores the rows that their bucket does not have yet. It halves those whose changes are too large for one batch.
func (a *attempt) writeBucket(ctx context.Context, to routing.Target, left numberedRows) error {
	for len(left.origins) > 0 {
		overlap, err := a.send(ctx, to, left)
		n := len(left.origins)
		switch {
		case tableservice.KindOf(err) == tableservice.Invalid && n > 1:
			if err := a.writeBucket(ctx, to, left.slice(0, n/2)); err != nil {
				return err
			}
			left = left.slice(n/2, n)
		case err != nil || overlap == nil:
			return refused(err)
		case a.old.Keyed() && overlap.Ranges[0].Last>>attemptShift > a.number:
			return errOtherOwner
		default:
			if left, err = left.after(overlap); err != nil {
				return err
			}
		}
	}
	return nil
}

// after returns the rows that lie after the positions of a staged bucket.
func (n numberedRows) after(stored *arrowbatch.Source) (numberedRows, error) {
	next := map[int32]int64{}
	for _, r := range stored.Ranges {
		next[r.Partition] = r.Last + 1
	}
	return n.filter(func(row int) bool { return n.origins[row].number >= next[int32(n.origins[row].from.stream)] })
}

// send cuts rows into the batches that any writer would store, and at each new time. Its result is the result of AppendSourced.
func (a *attempt) send(ctx context.Context, to routing.Target, all numberedRows) (*arrowbatch.Source, error) {
	messages, err := routing.New(a.staged.Options).Split(all.rows, all.rows.Schema())
	if err != nil {
		return nil, err
	}
	var batches []tableservice.SourcedBatch
	first := 0
	for _, m := range messages {
		for end := first + int(m.Rows); first < end; {
			next := first + 1
			for next < end && all.origins[next].hasTimesOf(all.origins[first]) {
				next++
			}
			batches = append(batches, a.batchOf(all.slice(first, next)))
			first = next
		}
	}
	return a.o.Tables.Writes.AppendSourced(ctx, a.staged, to, batches)
}

// batchOf takes rows with the same times.
func (a *attempt) batchOf(n numberedRows) tableservice.SourcedBatch {
	batch := tableservice.SourcedBatch{Rows: n.rows, Source: arrowbatch.Source{ID: a.record.Source, Ranges: n.ranges()}, Verbatim: a.staged.Keyed()}
	if ms := n.origins[0].commitMs; ms > 0 && a.staged.TakesEarlierTimes() {
		batch.Source.Ranges = append(batch.Source.Ranges, logtablet.CommitTime(ms))
	}
	if ms := n.origins[0].deletedMs; ms > 0 {
		batch.Source.Ranges = append(batch.Source.Ranges, kvtablet.DeleteTime(ms))
	}
	if ms := n.origins[0].writtenMs; ms > 0 {
		batch.Source.Ranges = append(batch.Source.Ranges, kvtablet.WrittenAt(ms))
	}
	if n.onlyMissing {
		batch.Source.Ranges = append(batch.Source.Ranges, kvtablet.OnlyMissing())
	}
	if n.deletes {
		batch.Changes = bytes.Repeat([]byte{arrowbatch.Delete}, len(n.origins))
	}
	return batch
}

// refused turns the refusal of a row, which no retry would change, into a [*StopError].
func refused(err error) error {
	if tableservice.KindOf(err) != tableservice.Invalid {
		return err
	}
	return &StopError{Reason: "the new table refuses a row", Findings: []string{shorten(tableservice.Message(err))}}
}
