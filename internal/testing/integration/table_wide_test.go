package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const wideSchema = "k int64, n int64, s string"

// createWide creates a table whose key 1 has a row of 1 MiB.
func (f *tableFixture) createWide() {
	f.create(wideSchema, protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}, Compression: "lz4"})
	f.write(wideSchema, fmt.Sprintf(`[1,0,"%s"]`, strings.Repeat("x", 1<<20)))
}

func TestTable_AWriterHalvesABatchWithTooManyChangesAndStoresEachRowOnce(t *testing.T) {
	f := startTables(t)
	f.createWide()
	w := f.writer(tableclient.WriterOptions{})
	add := func(rows string) { require.NoError(t, w.Write(f.rows("k int64, n int64", rows))) }
	add(`[2,1]`)
	f.restart() // after a broken stream, the halves get a new epoch
	add(strings.Repeat(`[1,1] `, 64) + `[2,1]`)
	for range 6 {
		add(`[2,1]`)
	}
	require.NoError(t, w.Close())
	require.EqualValues(t, 72, w.Acknowledged())
	require.Equal(t, `[1,64] [2,8]`, f.read(tableclient.ReadOptions{Columns: []string{"k", "n"}}))
}

func TestTable_LookupsOnEveryNodeGrowUpToTheResultLimit(t *testing.T) {
	machines := nodetest.NewCluster(t, 2)
	nodetest.ShareStore(machines)
	var nodes []*tableFixture
	for _, m := range machines {
		m.Config.Cluster.SessionTimeout = patience
		nodes = append(nodes, startTablesOn(t, m))
	}
	nodes[0].createWide()
	for _, f := range nodes { // one of them forwards
		_, err := f.Lookup(f.ctx, "t", f.rows("k int64", strings.Repeat("[1] ", 128)+"[1]"))
		requireStatus(t, err, codes.InvalidArgument, "more than 134217728 bytes")
		rows, err := f.Lookup(f.ctx, "t", f.rows("k int64", "[1] [1] [1] [1] [1]"))
		require.NoError(t, err)
		require.EqualValues(t, 5, rows.NumRows())
	}
}
