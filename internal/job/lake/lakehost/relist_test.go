package lakehost

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestALostManifestIsReplacedAndCostsOnlyTheSnapshotsThatHadIt(t *testing.T) {
	keyed := protocol.Options{Lake: true, LakeFreshnessMs: freshness.Milliseconds(), PrimaryKey: []string{"day"}, PartitionBy: []string{"day"}}
	for _, options := range []protocol.Options{logOptions("day"), keyed} {
		options.LakeHistoryMs = time.Hour.Milliseconds()
		for kind, harm := range map[string]string{"manifest": "deleted", "list": "flipped"} {
			run(t, options, func(r *rig) {
				r.host.o.Policy.SnapshotRetention = time.Hour // so that none is thinned
				r.write("[1,1]")
				r.sync()
				before := laketest.Open(r, r.store, r.state().MetadataKey).Snapshots
				r.write("[2,2] [3,3]")
				r.pass(settle)
				harms[harm](r, kindsOfFile[kind](r))
				r.forgetLakes()

				r.write("[4,4]")
				require.Empty(r, r.sync().Error)
				r.pass(settle)
				require.Equal(r, "[1,1] [2,2] [3,3] [4,4]", r.inLake())
				require.Equal(r, r.inLake(), r.all())
				require.Empty(r, r.check(true))
				lake := laketest.Open(r, r.store, r.state().MetadataKey)
				require.Equal(r, before, lake.Snapshots[:len(before)])
				require.Equal(r, []string{"[1,1]"}, lake.Lines(before[len(before)-1]))
			})
		}
	}
}

func TestAFileThatAKeptSnapshotHasDroppedIsCopiedAndNotListedAgain(t *testing.T) {
	options := logOptions()
	options.LakeHistoryMs = time.Hour.Milliseconds()
	run(t, options, func(r *rig) {
		r.host.o.Policy.SnapshotRetention = time.Hour
		for n := range 5 { // which are merged
			r.write(sequence(n, n+1))
			r.sync()
		}
		replaced := r.files(".parquet")
		merged := r.dataFiles()
		require.Len(r, merged, 1)
		r.write("[1,5]")
		r.sync()
		require.NoError(r, r.store.Delete(r.ctx, merged[0], last(r.files(".list.avro"), 1)))
		r.forgetLakes()
		r.sync()
		require.Equal(r, sequence(0, 6), r.inLake())
		for _, key := range r.dataFiles() {
			require.NotContains(r, replaced, key)
		}
	})
}

func TestALostManifestWaitsForAnOperatorIfRowsAreLostToo(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.write("[1,1] [2,2]")
		r.pass(settle)
		require.NoError(r, r.store.Delete(r.ctx, r.dataFiles()[0], kindsOfFile["manifest"](r)))
		r.forgetLakes()
		before := r.state().MetadataKey
		require.EqualValues(r, -1, r.status().LagRows) // the failed read wakes the idle lake
		r.pass(settle)
		r.store.SetInjector(func(op faultstore.Op) faultstore.Fault {
			if op.Kind == objstore.OpReadRange {
				r.Error("it reads the data files again:", op)
			}
			return faultstore.Fault{}
		})
		r.pass(2 * relistInterval)
		r.store.SetInjector(nil)
		require.Equal(r, before, r.state().MetadataKey)
		require.Contains(r, r.status().Error, "tidemark table repair")
		require.Len(r, r.repair(true).Lost, 1)
	})
}
