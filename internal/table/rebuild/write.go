package rebuild

import (
	"bytes"
	"context"
	"sort"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/placement/supervisor"
	"github.com/tidemark-io/tidemark/internal/table/kvtablet"
	"github.com/tidemark-io/tidemark/internal/table/routing"
	"github.com/tidemark-io/tidemark/internal/table/tableservice"
)

const (
	// concurrentWrites is high, because each mostly waits for the object store.
	concurrentWrites = 64
	// attemptShift puts the attempt above the count in the numbers of a primary-key bucket's rows, which fences earlier attempts.
	attemptShift = 40
)

// numberedRows have the staged table's schema, and ascending numbers. A staged bucket keeps the highest number of each old
// bucket, and refuses those up to it.
type numberedRows struct {
	rows    arrow.RecordBatch
	numbers []int64
	deletes bool
	// retracts makes the deletes a [kvtablet.Retraction], which ignores the numbers.
	retracts bool
}

// numbered gives rows the numbers that lie at some distances from first.
func numbered(rows arrow.RecordBatch, first int64, distances []int32) numberedRows {
	numbers := make([]int64, rows.NumRows())
	for i := range numbers {
		numbers[i] = first + int64(distances[i])
	}
	return numberedRows{rows: rows, numbers: numbers}
}

// take returns the rows at ascending positions.
func (n numberedRows) take(positions []int32) (numberedRows, error) {
	numbers := make([]int64, len(positions))
	for i, at := range positions {
		numbers[i] = n.numbers[at]
	}
	rows, err := take(n.rows, positions)
	return numberedRows{rows: rows, numbers: numbers, deletes: n.deletes}, err
}

// write returns once rows of an old bucket are durable in the staged table. Without a bucket key, the old bucket picks the new one,
// since a row must always go to the same.
func (a *attempt) write(ctx context.Context, from bucket, all numberedRows) error {
	if len(all.numbers) == 0 {
		return nil
	}
	options := a.staged.Options
	hashed := len(options.BucketKey) > 0
	if !hashed {
		options.Buckets = 1
	}
	groups, err := routing.New(options).Route(all.rows)
	if err != nil {
		return refused(err)
	}
	writes, ctx := errgroup.WithContext(ctx)
	writes.SetLimit(concurrentWrites)
	for _, g := range groups {
		if !hashed {
			g.Bucket = from.id.Bucket % a.staged.Buckets
		}
		if g.Positions == nil {
			g.Positions = sequence(int(g.Rows.NumRows()))
		}
		writes.Go(func() error {
			return supervisor.Guard(a.log, func() error { return a.writeGroup(ctx, from, all, g) })
		})
	}
	return writes.Wait()
}

// writeGroup stores the rows that their bucket does not have yet. It halves those whose changes are too large for one batch.
func (a *attempt) writeGroup(ctx context.Context, from bucket, all numberedRows, g routing.Group) error {
	for len(g.Positions) > 0 {
		overlap, err := a.send(ctx, from, all, g)
		n := len(g.Positions)
		switch {
		case tableservice.KindOf(err) == tableservice.Invalid && n > 1:
			if err := a.writeGroup(ctx, from, all, slice(g, 0, n/2)); err != nil {
				return err
			}
			g = slice(g, n/2, n)
		case err != nil || overlap == nil:
			return refused(err)
		case a.old.Keyed() && overlap.Ranges[0].Last>>attemptShift > a.number:
			return errOtherOwner
		default:
			isNew := func(i int) bool { return all.numbers[g.Positions[i]] > overlap.Ranges[0].Last }
			g = slice(g, sort.Search(n, isNew), n)
		}
	}
	return nil
}

func slice(g routing.Group, from, to int) routing.Group {
	return routing.Group{Target: g.Target, Rows: g.Rows.NewSlice(int64(from), int64(to)), Positions: g.Positions[from:to]}
}

// send cuts rows into the batches that any writer would store. Its result is that of AppendSourced.
func (a *attempt) send(ctx context.Context, from bucket, all numberedRows, g routing.Group) (*arrowbatch.Source, error) {
	messages, err := routing.New(a.staged.Options).Split(g.Rows, g.Rows.Schema())
	if err != nil {
		return nil, err
	}
	var batches []tableservice.SourcedBatch
	next := 0
	for _, m := range messages {
		part := slice(g, next, next+int(m.Rows))
		next += int(m.Rows)
		numbers := arrowbatch.SourceRange{
			Partition: int32(from.stream), First: all.numbers[part.Positions[0]], Last: all.numbers[part.Positions[m.Rows-1]],
		}
		if all.retracts {
			numbers = kvtablet.Retraction()
		}
		batch := tableservice.SourcedBatch{
			Rows: part.Rows, Source: arrowbatch.Source{ID: a.record.Source, Ranges: []arrowbatch.SourceRange{numbers}}, Verbatim: a.staged.Keyed(),
		}
		if all.deletes {
			batch.Changes = bytes.Repeat([]byte{arrowbatch.Delete}, int(m.Rows))
		}
		batches = append(batches, batch)
	}
	return a.o.Tables.Writes.AppendSourced(ctx, a.staged, g.Target, batches)
}

// refused turns the refusal of a row, which no retry would change, into a [*StopError].
func refused(err error) error {
	if tableservice.KindOf(err) != tableservice.Invalid {
		return err
	}
	return &StopError{Reason: "the new table refuses a row", Findings: []string{shorten(tableservice.Message(err))}}
}
