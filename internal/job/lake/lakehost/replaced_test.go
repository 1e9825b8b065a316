package lakehost

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// fileColumn returns an int64 column of a Parquet file of the lake.
func (r *rig) fileColumn(file flightrpc.LakeFile, name string) (values []int64) {
	stored, err := r.readFile(file.Name, 0, file.Bytes)
	require.NoError(r, err)
	table, err := pqarrow.ReadTable(r.ctx, bytes.NewReader(stored), nil, pqarrow.ArrowReadProperties{}, memory.DefaultAllocator)
	require.NoError(r, err)
	for _, chunk := range table.Column(table.Schema().FieldIndices(name)[0]).Data().Chunks() {
		values = append(values, chunk.(*array.Int64).Int64Values()...)
	}
	return values
}

// rowsByPosition returns the rows of a plan as a client does that compares no key of a file.
func (r *rig) rowsByPosition(plan flightrpc.FilePlan) (rows []string) {
	for _, file := range plan.Files {
		skipped := slices.Clone(file.Replaced)
		for _, deletes := range file.Deletes {
			skipped = append(skipped, r.fileColumn(deletes, "pos")...)
		}
		days := r.fileColumn(file.LakeFile, "day")
		for position, n := range r.fileColumn(file.LakeFile, "n") {
			if !slices.Contains(skipped, int64(position)) {
				rows = append(rows, fmt.Sprintf("[%d,%d]", days[position], n))
			}
		}
	}
	last := map[string][]string{}
	for change := range strings.FieldsSeq(r.tailOf(plan)) {
		fields := strings.Split(strings.Trim(change, "[]"), ",")
		last[fields[1]] = fields
	}
	for _, fields := range last {
		if fields[2] != `"-D"` {
			rows = append(rows, fmt.Sprintf("[%s,%s]", fields[0], fields[1]))
		}
	}
	return rows
}

func TestAPlanNamesExactlyTheRowsThatNewerChangesReplace(t *testing.T) {
	for _, buckets := range []int32{1, 3, 6} {
		run(t, keyedOptions(buckets), func(r *rig) {
			const keys = 60
			random := rand.New(rand.NewPCG(3, uint64(buckets)))
			r.write(sequence(0, keys/2))
			r.sync()
			for step := range 60 {
				switch random.IntN(7) {
				case 0:
					r.sync()
				case 1, 2:
					key := arrowtest.Rows(r, arrowtest.Schema("n int64"), fmt.Sprintf("[%d]", random.IntN(keys)))
					require.NoError(r, r.put(flightrpc.Put{Delete: true}, key))
				default:
					r.write(updates(random, 1+random.IntN(8), keys))
				}
				plan := r.planFiles()
				require.True(r, plan.Located, "step %d", step)
				require.ElementsMatch(r, strings.Fields(r.all()), r.rowsByPosition(plan), "step %d", step)
			}
			require.Equal(r, buckets >= shareFromBuckets, r.shares())
		})
	}
}

func TestAnEarlierPlanDoesNotGetThePositionsOfALaterOne(t *testing.T) {
	run(t, keyedOptions(1), func(r *rig) {
		r.write("[0,1] [0,2] [0,3]")
		r.sync()
		r.write("[1,1]")
		earlier, err := r.host.Snapshot(r.ctx, r.table().ID)
		require.NoError(r, err)
		r.write("[1,3]")
		later := r.planFiles().Files[0]
		require.Equal(r, []int64{0, 2}, later.Replaced)

		bucket := meta.BucketID{Table: r.table().ID, Partition: meta.NoPartition}
		positions, err := earlier.Replaced(r.ctx, map[meta.BucketID]int64{bucket: 5})
		require.NoError(r, err)
		require.Equal(r, []int64{0}, positions[later.Name])
		require.Equal(r, later, r.planFiles().Files[0])
	})
}

func TestAPlanLeavesALargeFileToBeIndexedByTheNextRound(t *testing.T) {
	run(t, keyedOptions(1), func(r *rig) {
		r.write(sequence(0, 140_000))
		r.sync()
		r.write("[0,-1]")
		require.True(r, r.planFiles().Located, "a new key needs no index")
		r.write("[-1,7]")
		require.False(r, r.planFiles().Located)
		r.sync()
		r.write("[-1,8]")
		require.True(r, r.planFiles().Located)
	})
}
