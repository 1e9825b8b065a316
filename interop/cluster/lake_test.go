package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/cloud"
)

// lakeReader loads the ledger's tables as an engine does.
type lakeReader struct {
	f      *fixture
	store  objstore.Store
	tables *ledger.Tables
}

var lateLoads = regexp.MustCompile(`(?m)^tidemark_lake_late_loads_total (\d+)$`)

func (r lakeReader) countedLate(n *Node) int {
	count, err := strconv.Atoi(lateLoads.FindStringSubmatch(r.f.metrics(n))[1])
	r.f.must(err)
	return count
}

// load requires that a table has all rows that were acknowledged before, or that the node refuses the load and counts it as late.
func (r lakeReader) load(n *Node, table string) (late bool) {
	counted := r.countedLate(n)
	acknowledged := r.tables.Acks()
	answer, err := http.Get("http://" + n.HTTPAddr() + "/iceberg/v1/namespaces/default/tables/" + table)
	r.f.must(err)
	defer func() { _ = answer.Body.Close() }()
	if answer.StatusCode == http.StatusServiceUnavailable {
		require.Equal(r.f.t, counted+1, r.countedLate(n))
		return true
	}
	require.Equal(r.f.t, http.StatusOK, answer.StatusCode)
	var loaded struct {
		Location string `json:"metadata-location"`
	}
	r.f.must(json.NewDecoder(answer.Body).Decode(&loaded))
	lake := laketest.Open(r.f.t, r.store, strings.TrimPrefix(loaded.Location, "s3://tidemark/"))
	if table == "rows" {
		rows, err := strconv.ParseInt(lake.Current().Summary["total-records"], 10, 64)
		r.f.must(err)
		require.GreaterOrEqual(r.f.t, rows, acknowledged, "on node %d", n.ID)
		return false
	}
	var sum int64
	for _, line := range lake.Lines(lake.Current()) {
		var writer, key, n int64
		_, err := fmt.Sscanf(line, "[%d,%d,%d]", &writer, &key, &n)
		r.f.must(err)
		sum += n
	}
	// The writer numbers its rows from 1.
	require.GreaterOrEqual(r.f.t, sum, acknowledged*(acknowledged+1)/2, "%s on node %d lacks some of %d rows", table, n.ID, acknowledged)
	return false
}

// loadUntilCurrent loads both tables from each node, and repeats the loads that are late.
func (r lakeReader) loadUntilCurrent(nodes ...*Node) {
	for _, n := range nodes {
		for _, table := range []string{"rows", "rows_sums"} {
			for r.load(n, table) {
				r.f.must(r.f.ctx.Err())
				r.f.t.Logf("the load of %s on node %d was late", table, n.ID)
			}
		}
	}
}

func TestALoadHasEveryRowAcknowledgedBeforeItOrIsRefused(t *testing.T) {
	f := prepare(t, Options{Store: true, Args: quickTimeouts}).startAll()
	f.must(f.AwaitHealthy(f.ctx))
	store, err := cloud.Open(f.ctx, f.StoreURL, cloud.Options{})
	f.must(err)
	defer func() { _ = store.Close() }()
	tables, err := ledger.StartTables(f.ctx, ledger.TableOptions{
		Addrs: []string{f.Nodes[0].FlightAddr(), f.Nodes[1].FlightAddr(), f.Nodes[2].FlightAddr()}, Table: "rows", Buckets: 3, Writers: 1,
	})
	f.must(err)
	defer tables.Stop()
	var owner *Node
	for _, table := range []string{"rows_sums", "rows"} { // only loads commit rows from here on
		f.tables(f.Nodes, "table", "alter", table, "--lake", "--lake-freshness=1h")
		f.tables(f.Nodes, "table", "sync", table)
		var described struct{ Lake struct{ Owner int } }
		f.must(json.Unmarshal([]byte(f.tables(f.Nodes, "table", "describe", table, "--output=json")), &described))
		owner = f.Nodes[described.Lake.Owner-1]
	}
	r := lakeReader{f: f, store: store, tables: tables}
	r.loadUntilCurrent(f.Nodes...)

	f.must(owner.Kill())
	others := []*Node{f.Nodes[owner.ID%3], f.Nodes[(owner.ID+1)%3]}
	r.loadUntilCurrent(others[0])
	f.must(tables.WaitAcks(f.ctx, 250))
	r.loadUntilCurrent(others[1])
	f.must(f.Start(f.ctx, owner))
	r.loadUntilCurrent(owner)
	f.must(tables.Finish(f.ctx))
}
