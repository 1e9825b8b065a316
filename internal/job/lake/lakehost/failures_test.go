package lakehost

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// filesByPartition counts the files of the current snapshot by their first partition value.
func (r *rig) filesByPartition() map[string]int {
	lake := laketest.Open(r, r.store, r.state().MetadataKey)
	counts := map[string]int{}
	for _, e := range lake.Files(lake.Current()) {
		counts[fmt.Sprint(e.DataFile().Partition()[1000])]++
	}
	return counts
}

func TestALostFileHoldsUpOnlyTheMergesOfItsBucket(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.write("[1,0]")
		r.sync()
		lost := r.files(".parquet")[0]
		require.NoError(r, r.store.Delete(r.ctx, lost))
		r.write("[2,0]")
		for n := range 5 {
			r.write(fmt.Sprintf("[1,%d] [3,%d]", n, n))
			r.sync()
		}
		require.NoError(r, r.DDL.DropPartition(r.ctx, flightrpc.NamedPartition{Named: tableT, Key: "day=2"}))
		r.pass(settle)
		require.Equal(r, map[string]int{"1": 6, "3": 1}, r.filesByPartition())
		require.Len(r, r.files(".parquet"), 6, "unused files are deleted")
		require.Regexp(r, "^maintaining bucket 0 of partition day=1: "+lost+"[^\n]*$", r.sync().Error)
		require.True(r, r.host.States()[0].Failing)

		require.NoError(r, r.DDL.DropPartition(r.ctx, flightrpc.NamedPartition{Named: tableT, Key: "day=1"}))
		r.pass(settle)
		require.Empty(r, r.status().Error)
	})
}

// silentLeader never answers for one bucket.
type silentLeader struct {
	Leaders
	bucket int32
}

func (s silentLeader) HighWatermark(ctx context.Context, id meta.BucketID) (int64, error) {
	if id.Bucket == s.bucket {
		<-ctx.Done()
		return 0, tableservice.Errorf(tableservice.Unavailable, "no answer")
	}
	return s.Leaders.HighWatermark(ctx, id)
}

func TestABucketWithoutALeaderDoesNotCostTheOthersTheirFreshness(t *testing.T) {
	options := logOptions()
	options.Buckets = 2
	options.BucketKey = []string{"n"}
	run(t, options, func(r *rig) {
		r.host.leaders = silentLeader{Leaders: r.Buckets, bucket: 1}
		r.pass(5 * time.Minute)
		seen := 0
		for range 3 {
			r.write("[1,1] [1,2] [1,3] [1,4] [1,5] [1,6]")
			r.pass(freshness + 2*probeTimeout)
			rows := len(strings.Fields(r.inLake()))
			require.Greater(r, rows, seen)
			seen = rows
		}
		require.Contains(r, r.status().Error, "copying bucket 1: ")
	})
}
