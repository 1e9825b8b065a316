package lakehost

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestReadersOfTheLakeShareItsMemoryAndNoneWaitsForAnIdleOne(t *testing.T) {
	run(t, logOptions(), func(r *rig) { // whose memory suffices for one row group
		r.write("[1,0] [1,1] [1,2]")
		r.pass(settle)
		id := meta.BucketID{Table: r.table().ID, Partition: meta.NoPartition}
		readers := []tableservice.History{r.host.History(id), r.host.History(id)}
		for offset, want := range []string{"[1,0]", "[1,1]", "[1,2]"} {
			for i, reader := range readers {
				result, err := reader.Read(r.ctx, tableservice.ReadRequest{
					From: int64(offset), To: 3, MaxRows: 1, MaxBytes: 1 << 20, Columns: r.table().Newest(), Counters: &protocol.ScanCounters{},
				})
				require.NoError(r, err)
				require.Equal(r, want, arrowtest.Text(result.Rows))
				require.Nil(r, readers[1-i].(*history).reader)
			}
		}
		for _, reader := range readers {
			reader.Close()
		}
		held, _ := r.host.reads.Used()
		require.Zero(r, held)
	})
}

func TestOpenLakesCountAgainstTheirMemoryUntilTheyAreDropped(t *testing.T) {
	run(t, logOptions("day"), func(r *rig) {
		r.write("[1,1] [2,2] [3,3]")
		r.sync()
		open := r.host.listBytes.Load()
		require.Greater(r, open, int64(3000))
		require.NoError(r, r.DDL.DropTable(r.ctx, tableT))
		r.pass(freshness)
		require.Zero(r, r.host.listBytes.Load())
	})
}
