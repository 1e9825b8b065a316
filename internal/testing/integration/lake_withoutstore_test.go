package integration

import (
	"encoding/json"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/lakecatalog"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// readLake returns the only file of a table's lake, with the calls of a SQL worker.
func (f *tableFixture) readLake(table string) (data []byte) {
	stream, err := f.plain.DoAction(f.ctx, &flight.Action{Type: flightrpc.ActionPlanFiles, Body: []byte(`{"name":"` + table + `"}`)})
	require.NoError(f.t, err)
	result, err := stream.Recv()
	require.NoError(f.t, err)
	var plan flightrpc.FilePlan
	require.NoError(f.t, json.Unmarshal(result.Body, &plan))
	require.Len(f.t, plan.Files, 1, plan.Reason)
	ticket, err := json.Marshal(flightrpc.ReadFile{Op: flightrpc.OpReadFile, Table: plan.Table, File: plan.Files[0].Name, Length: plan.Files[0].Bytes})
	require.NoError(f.t, err)
	require.NoError(f.t, readTicket(f.ctx, f.plain, string(ticket), func(part arrow.RecordBatch) {
		data = append(data, part.Column(0).(*array.Binary).ValueBytes()...)
	}))
	return data
}

func TestStoreFaults_ANodeWithoutTheStoreReadsALakeThroughAnother(t *testing.T) {
	runLoadedCluster(t, func(c *loadedCluster) {
		first, cut := c.nodes[0], c.nodes[2]
		cut.ctx = c.ctx
		_, err := first.CreateTable(c.ctx, "lake", arrowtest.Schema("k int64"), protocol.Options{Lake: true, Buckets: 1})
		require.NoError(c, err)
		w, err := first.NewWriter(c.ctx, "lake", tableclient.WriterOptions{})
		require.NoError(c, err)
		require.NoError(c, w.Write(first.rows("k int64", "[1] [2]")))
		require.NoError(c, w.Close())
		_, err = first.SyncTable(c.ctx, "lake")
		require.NoError(c, err)
		want := cut.readLake("lake")

		c.endpoints[2].SetDelay(time.Minute)
		for _, limit := range []time.Duration{15 * time.Second, time.Second} { // while the node withdraws, and afterwards
			began := time.Now()
			require.Equal(c, want, cut.readLake("lake"))
			c.Log("the lake was read after", time.Since(began))
			require.Less(c, time.Since(began), limit)
		}

		began := time.Now()
		loaded, err := http.Get("http://" + cut.machine.HTTPAddr() + lakecatalog.Path + "/v1/namespaces/default/tables/lake")
		require.NoError(c, err)
		body, err := io.ReadAll(loaded.Body)
		require.NoError(c, err)
		require.NoError(c, loaded.Body.Close())
		require.Equal(c, http.StatusServiceUnavailable, loaded.StatusCode)
		require.Contains(c, string(body), "this node cannot reach the object store")
		require.Less(c, time.Since(began), 5*time.Second)
		c.endpoints[2].SetDelay(0)
	})
}
