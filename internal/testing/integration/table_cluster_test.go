package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func startTableCluster(t *testing.T) (nodes []*tableFixture) {
	machines := nodetest.NewCluster(t, 3)
	nodetest.ShareStore(machines)
	for _, m := range machines {
		nodes = append(nodes, startTablesOn(t, m))
	}
	return nodes
}

func TestTable_AnyNodeTakesPlainWritesReadsAndLookups(t *testing.T) {
	nodes := startTableCluster(t)
	const schema = "k int64, n int64"
	nodes[0].create(schema, protocol.Options{Buckets: 3, PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}})
	each := func(format string) (rows string) {
		for k := range 20 {
			rows += fmt.Sprintf(format, k)
		}
		return sortedRows(rows)
	}
	for _, f := range nodes {
		for _, table := range []string{"t", "log"} {
			require.NoError(t, putBatches(f.ctx, f.plain, pathDescriptor(table), "", f.rows(schema, each("[%d,1] "))))
		}
	}
	for _, f := range nodes {
		require.Equal(t, each("[%d,3] "), f.all())
		require.Equal(t, each("[%d,3] "), sortedRows(f.lookup("k int64", each("[%d] "))))
		info, err := f.plain.GetFlightInfo(f.ctx, pathDescriptor("log"))
		require.NoError(t, err)
		require.EqualValues(t, 60, info.TotalRecords)

		info, err = f.plain.GetFlightInfo(f.ctx, pathDescriptor("t"))
		require.NoError(t, err)
		count, leaders := int64(0), map[string]bool{}
		for _, e := range info.Endpoint {
			ticket, leader := string(e.Ticket.Ticket), strings.TrimPrefix(e.Location[0].Uri, "grpc://")
			require.NoError(t, readTicket(f.ctx, f.plain, ticket, func(rows arrow.RecordBatch) { count += rows.NumRows() }))
			leaders[leader] = true
			if leader != f.address {
				requireStatus(t, readTicket(f.ctx, f.plain, strings.Replace(ticket, `,"forward":true`, "", 1), ignore), codes.FailedPrecondition, leader)
			}
		}
		require.EqualValues(t, 20, count)
		require.Len(t, leaders, 3)
	}
}

func TestTable_ClientsFollowLeadersThroughFailuresAndRestarts(t *testing.T) {
	t.Parallel()
	nodes := startTableCluster(t)
	ctx := nodes[0].ctx
	load, err := ledger.StartTables(ctx, ledger.TableOptions{Addrs: []string{nodes[0].address}, Table: "t", Buckets: 3, Writers: 2})
	require.NoError(t, err)
	defer load.Stop()
	for i, f := range nodes {
		require.NoError(t, load.WaitAcks(ctx, 100))
		if i == 1 {
			f.machine.Stop()
		} else {
			f.machine.CutPower(nodetest.Cut{})
		}
		require.NoError(t, load.WaitAcks(ctx, 250))
		f.machine.Start()
	}
	require.NoError(t, load.Finish(ctx))
}
