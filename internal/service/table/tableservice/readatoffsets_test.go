package tableservice

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/kvtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// ends returns the offsets at which the buckets of the table end now.
func (r *rig) ends() (at []protocol.BucketOffset) {
	table, err := r.Catalog.DescribeTable(r.ctx, tableT)
	require.NoError(r.t, err)
	for _, placement := range table.Buckets {
		state, err := r.Buckets.BucketState(r.ctx, placement.Bucket)
		require.NoError(r.t, err)
		at = append(at, protocol.BucketOffset{Bucket: placement.Bucket, Offset: state.HighWatermark})
	}
	return at
}

func (r *rig) countAt(selection flightrpc.Selection) (int64, error) {
	counted, err := r.Plans.Count(r.ctx, "t", selection)
	return counted.Rows, err
}

func (r *rig) firstKeys(at []protocol.BucketOffset, count int64, order string) (found []string) {
	require.NoError(r.t, r.Scans.ReadFirstKeys(r.ctx, r.pinned(flightrpc.Selection{At: at}), count, order, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		found = append(found, strings.Fields(arrowtest.Text(rows))...)
		return nil
	}))
	return found
}

func TestAPrimaryKeyTableAtOffsetsHasTheRowsThatItHadThen(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}, Buckets: 2}, func(t *testing.T, r *rig) {
		random := rand.New(rand.NewPCG(1, 2))
		upserts := r.tableWriter()
		deletes := r.writer(flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}, Delete: true})
		rows := map[int]int{}
		states := []map[int]int{{}}
		offsets := [][]protocol.BucketOffset{r.ends()}
		for range 25 {
			key := random.IntN(8)
			if random.IntN(3) == 0 {
				delete(rows, key)
				r.write(deletes, fmt.Sprintf("[%d,0]", key))
			} else {
				rows[key] = random.IntN(10)
				r.write(upserts, fmt.Sprintf("[%d,%d]", key, rows[key]))
			}
			states = append(states, maps.Clone(rows))
			offsets = append(offsets, r.ends())
		}
		for step, at := range offsets {
			var all, large []string
			for key, n := range states[step] {
				all = append(all, fmt.Sprintf("[%d,%d]", key, n))
				if n > 4 && key > 1 {
					large = append(large, fmt.Sprintf("[%d]", n))
				}
			}
			require.ElementsMatch(t, all, strings.Fields(r.read(flightrpc.Selection{At: at})), step)
			filtered := flightrpc.Selection{At: at, Columns: []string{"n"}, Filter: "n > 4 and day > 1"}
			require.ElementsMatch(t, large, strings.Fields(r.read(filtered)), step)
			limited := strings.Fields(r.read(flightrpc.Selection{At: at, Limit: new(int64(2))}))
			require.Len(t, limited, min(2, len(all)), step)
			require.Subset(t, all, limited, step)
			slices.Sort(all)
			require.Subset(t, r.firstKeys(at, 2, flightrpc.Ascending), all[:min(2, len(all))], step)
			require.Subset(t, r.firstKeys(at, 2, flightrpc.Descending), all[max(len(all)-2, 0):], step)
			for want, selection := range map[*[]string]flightrpc.Selection{&all: {At: at}, &large: filtered} {
				count, err := r.countAt(selection)
				require.NoError(t, err)
				require.EqualValues(t, len(*want), count, step)
			}
		}
		require.Zero(t, r.Scans.undoBytes.Load())
	})
}

func TestAReadAtOffsetsLeavesOutLaterRowsAndPartitions(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			r.write(w, "[1,1]")
			at := r.ends()
			r.write(w, "[1,2] [2,1]")
			r.node.Pass(10 * time.Minute) // the buckets close
			require.Equal(t, "[1,1]", r.read(flightrpc.Selection{At: at}))
			count, err := r.countAt(flightrpc.Selection{At: at})
			require.NoError(t, err)
			require.EqualValues(t, 1, count)

			_, err = r.countAt(flightrpc.Selection{At: []protocol.BucketOffset{{Bucket: at[0].Bucket, Offset: 99}}})
			require.Equal(t, OutOfRange, KindOf(err))
			r.drop("day=1")
			_, err = r.countAt(flightrpc.Selection{At: at})
			require.ErrorContains(t, err, "has lost a partition")

			ofQuery := flightrpc.Selection{At: at, AtCommit: new(uint64(0))}
			_, err = r.countAt(ofQuery)
			require.NoError(t, err)
			left, err := r.Plans.offsetsByBucket(&protocol.Table{ID: at[0].Bucket.Table}, ofQuery) // as if the drop came during the plan
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

func TestEarlierRowsThatCannotBeKnownAreAnError(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}}, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		r.write(w, "[1,1]")
		at := r.ends()
		r.write(w, "[1,2]")
		within := slices.Clone(at)
		within[0].Offset++
		_, err := r.countAt(flightrpc.Selection{At: within})
		require.ErrorContains(t, err, "between the two changes of an update")

		limit := r.Scans.maxUndoBytes
		r.Scans.maxUndoBytes = 1
		_, err = r.countAt(flightrpc.Selection{At: at})
		require.Equal(t, Exhausted, KindOf(err))
		r.Scans.maxUndoBytes = limit

		_, err = r.Buckets.Trim(r.ctx, flightrpc.Trim{Bucket: at[0].Bucket, Offset: r.ends()[0].Offset})
		require.NoError(t, err)
		_, err = r.countAt(flightrpc.Selection{At: at})
		require.ErrorContains(t, err, "no longer reaches back")
		require.Equal(t, "[1,2]", r.read(flightrpc.Selection{At: r.ends()}))
	})
}

func TestARetractionInventsNoRowAtEarlierOffsets(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}, Buckets: 1}, func(t *testing.T, r *rig) {
		const source = 7
		_, err := r.node.Meta.Do(r.ctx, meta.PutKv{Key: tablecatalog.SourceKey(source), Value: []byte("{}")})
		require.NoError(t, err)
		table, err := r.node.Catalog.Table("t")
		require.NoError(t, err)
		upserts := r.tableWriter()
		r.write(upserts, "[1,1]")
		at := r.ends()
		_, err = r.Writes.AppendSourced(r.ctx, table, routing.Target{}, []SourcedBatch{{
			Rows: arrowtest.Rows(t, table.Newest().Schema, "[2,0]"), Changes: []byte{arrowbatch.Delete},
			Source: arrowbatch.Source{ID: source, Ranges: []arrowbatch.SourceRange{kvtablet.Retraction()}},
		}})
		require.NoError(t, err)
		require.Greater(t, r.ends()[0].Offset, at[0].Offset)
		require.Equal(t, "[1,1]", r.read(flightrpc.Selection{At: at}))
		r.write(upserts, "[2,5]", "[1,3]")
		require.Equal(t, "[1,1]", r.read(flightrpc.Selection{At: at}))
	})
}

func TestTheOffsetsOfACaptureIncludeWhatClientsHaveChangedSince(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}, Buckets: 1}, func(t *testing.T, r *rig) {
		const source = 7
		_, err := r.node.Meta.Do(r.ctx, meta.PutKv{Key: tablecatalog.SourceKey(source), Value: []byte("{}")})
		require.NoError(t, err)
		table, err := r.node.Catalog.Table("t")
		require.NoError(t, err)
		capture := func(number int64, rows string) {
			_, err := r.Writes.AppendSourced(r.ctx, table, routing.Target{}, []SourcedBatch{{
				Rows:   arrowtest.Rows(t, table.Newest().Schema, rows),
				Source: arrowbatch.Source{ID: source, Ranges: []arrowbatch.SourceRange{{First: number, Last: number}}},
			}})
			require.NoError(t, err)
		}
		capture(1, "[1,1] [2,1] [3,1]")
		atCommit := r.ends()
		r.Hooks.CaptureOffsets.Add(func(context.Context, []*tablecatalog.Table, bool) (CaptureOffsets, error) {
			offsets := flightrpc.CaptureOffsets{Tables: map[string][]protocol.BucketOffset{table.Name: slices.Clone(atCommit)}}
			return CaptureOffsets{CaptureOffsets: offsets}, nil
		})
		read := func() []string {
			offsets, err := r.Plans.CaptureOffsets(r.ctx, flightrpc.OnTables{Names: []string{"t"}})
			require.NoError(t, err)
			return strings.Fields(r.read(flightrpc.Selection{At: offsets.Tables[table.Name]}))
		}

		deletes := r.writer(flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}, Delete: true})
		r.write(deletes, "[2,0]", "[3,0]")
		require.Equal(t, []string{"[1,1]"}, read())
		_, err = r.Purges.PurgeTable(r.ctx, tableT)
		require.NoError(t, err)
		r.node.Pass(10 * time.Minute) // the bucket closes
		require.Equal(t, []string{"[1,1]"}, read())

		capture(2, "[4,1]")
		require.Equal(t, []string{"[1,1]"}, read(), "the transaction has not ended")
		atCommit = r.ends()
		capture(3, "[5,1]")
		r.write(deletes, "[9,0] [1,0]")
		require.Equal(t, []string{"[4,1]"}, read(), "nor has this one, which hides no delete")
		capture(4, "[4,2] [1,2]")
		require.Equal(t, []string{"[4,1]"}, read())
		r.write(deletes, "[4,0]")
		require.Empty(t, read(), "the transaction has changed the row too")
	})
}
