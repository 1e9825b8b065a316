package integration

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTable_AFilteredFollowerSurvivesARestartARenameAndNewPartitions(t *testing.T) {
	f := startTables(t)
	f.create("day int8, n int8", protocol.Options{PartitionBy: []string{"day"}})
	f.write("day int8, n int8", `[1,1] [1,9] [2,9]`)
	r := f.reader(tableclient.ReadOptions{Filter: "day != 2 and n > 5", Columns: []string{"day"}, Follow: true, FollowSchema: true})
	require.Equal(t, `[1]`, f.next(r, 1))
	f.restart()
	f.alter(protocol.Alteration{Rename: map[string]string{"n": "m"}})
	f.write("day int8, m int8", `[1,2] [2,9] [3,1] [3,9]`)
	require.Equal(t, `[3]`, f.next(r, 1))
	f.write("day int8, m int8", `[1,7]`)
	require.Equal(t, `[1]`, f.next(r, 1))

	count, err := f.Count(f.ctx, "t", "m = 9")
	require.NoError(t, err)
	require.EqualValues(t, 4, count)
	_, err = f.Read(f.ctx, "t", tableclient.ReadOptions{Filter: "n = 9"})
	requireStatus(t, err, codes.InvalidArgument, `position 1: there is no column "n"`)
}

func TestTable_AFilteredFollowerOfCurrentRowsSeesRowsEnterAndLeave(t *testing.T) {
	f := startTables(t)
	f.create("id int8, n int8", protocol.Options{PrimaryKey: []string{"id"}})
	f.write("id int8, n int8", `[1,9] [2,1]`)
	r := f.reader(tableclient.ReadOptions{Filter: "n > 5", Follow: true})
	require.Equal(t, `[1,9,"+I"]`, f.next(r, 1))
	f.write("id int8, n int8", `[1,2] [2,8]`)
	require.Equal(t, `[1,9,"-U"] [2,8,"+U"]`, f.next(r, 2))
}

func TestTable_AFilteredTopicReadResumesAfterItsLimitDespiteGaps(t *testing.T) {
	f := startTables(t)
	kafka, err := kgo.NewClient(kgo.SeedBrokers(f.machine.Addr()), kgo.DefaultProduceTopic("t"), kgo.AllowAutoTopicCreation(), kgo.TransactionalID("t"))
	require.NoError(t, err)
	defer kafka.Close()
	for _, value := range []string{"yes", "no", "yes", "yes"} { // at the even offsets
		require.NoError(t, kafka.BeginTransaction())
		require.NoError(t, kafka.ProduceSync(f.ctx, kgo.StringRecord(value)).FirstErr())
		require.NoError(t, kafka.EndTransaction(f.ctx, kgo.TryCommit))
	}
	require.Eventually(t, func() bool {
		count, err := f.Count(f.ctx, "kafka.t", "value = 'yes'")
		return err == nil && count == 3
	}, patience, poll)
	read := func(options tableclient.ReadOptions) (string, *tableclient.Reader) {
		options.Columns, options.Explain = []string{"offset"}, true
		r, err := f.Read(f.ctx, "kafka.t", options)
		require.NoError(t, err)
		t.Cleanup(r.Release)
		return f.next(r, -1), r
	}
	rows, r := read(tableclient.ReadOptions{Filter: "value like 'y%'", Limit: 2})
	require.Equal(t, `[0] [4]`, rows)
	rows, _ = read(tableclient.ReadOptions{Filter: "value like 'y%'", From: tableclient.AtOffset(r.Batch().LastOffset + 1)})
	require.Equal(t, `[6]`, rows)

	rows, r = read(tableclient.ReadOptions{Filter: "partition = 0 and offset >= 4"})
	require.Equal(t, `[4] [6]`, rows)
	require.EqualValues(t, 4, r.Counted().RowsSkipped)
}
