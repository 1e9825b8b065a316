package integration

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// loadedCluster is three simulated nodes under the ledger's load. Each has an endpoint of its own to one bucket.
type loadedCluster struct {
	*testing.T
	ctx       context.Context
	nodes     []*tableFixture
	endpoints []*fakes3.Server
	load      *ledger.Tables
}

func runLoadedCluster(t *testing.T, test func(*loadedCluster)) {
	sweep.OnlyWhole(t)
	simulation.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		c := &loadedCluster{T: t, ctx: ctx}
		bucket := fakes3.New(fakes3.Options{})
		for range 3 {
			c.endpoints = append(c.endpoints, bucket.Another().Start(t))
		}
		var addrs []string
		for i, m := range nodetest.NewCluster(t, 3) {
			m.Config.Store = c.endpoints[i].StoreURL()
			m.Config.Cluster.SessionTimeout = 5 * time.Second
			m.Config.Streams.UploadInterval = 5 * time.Second
			c.nodes = append(c.nodes, startTablesOn(t, m))
			addrs = append(addrs, c.nodes[i].address)
		}
		var err error
		c.load, err = ledger.StartTables(ctx, ledger.TableOptions{
			Addrs: addrs, Table: "t", Buckets: 3, Writers: 1, Pace: 250 * time.Millisecond, Dial: []grpc.DialOption{flightDialer},
		})
		require.NoError(t, err)
		defer c.load.Stop()
		c.requireWritesWithin(5 * time.Second)
		test(c)
		<-time.After(10 * time.Second)
		require.True(t, c.status().Healthy())
		require.NoError(t, c.load.Finish(ctx))
	})
}

func (c *loadedCluster) refuseAll(refusal fakes3.Refusal) {
	for _, endpoint := range c.endpoints {
		endpoint.Refuse(refusal)
	}
}

func (c *loadedCluster) requireWritesWithin(limit time.Duration) {
	c.Helper()
	began := time.Now()
	require.NoError(c, c.load.WaitAcks(c.ctx, 10))
	c.Log("rows were acknowledged after", time.Since(began))
	require.Less(c, time.Since(began), limit)
}

func (c *loadedCluster) status() *clusterstatus.Status {
	client, err := newKafkaClient(kgo.SeedBrokers(c.nodes[0].machine.Addr()))
	require.NoError(c, err)
	defer client.Close()
	s, err := clusterstatus.Fetch(c.ctx, client.SeedBrokers()[0])
	require.NoError(c, err)
	return s
}

func readiness(t *testing.T, m *nodetest.Machine) (status int, report string) {
	response, err := http.Get("http://" + m.HTTPAddr() + "/readyz")
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return response.StatusCode, string(body)
}

func TestStoreFaults_TheLedgerSurvivesAGatewaysAnswers(t *testing.T) {
	runLoadedCluster(t, func(c *loadedCluster) {
		for _, status := range []int{404, 400, 403, 502} {
			c.refuseAll(fakes3.Gateway(status))
			<-time.After(6 * time.Second)
			c.refuseAll(nil)
			c.requireWritesWithin(5 * time.Second)
		}
	})
}

func TestStoreFaults_WritesResumeSoonAfterALongThrottlingOfAllNodes(t *testing.T) {
	runLoadedCluster(t, func(c *loadedCluster) {
		before := c.status()
		c.refuseAll(fakes3.Failing(http.StatusServiceUnavailable, "SlowDown", http.MethodPut))
		<-time.After(95 * time.Second)
		during := c.status()
		for i, n := range during.Nodes {
			require.True(c, n.StoreUnreachable)
			require.Equal(c, before.Nodes[i].Buckets, n.Buckets)
			_, report := readiness(c.T, c.nodes[i].machine)
			require.Contains(c, report, "object store")
		}
		c.refuseAll(nil)
		c.requireWritesWithin(5 * time.Second)
	})
}

func TestStoreFaults_TheLedgerGoesOnWithoutANodeThatFailsOneMethodOrIsSlow(t *testing.T) {
	for name, begin := range map[string]func(*fakes3.Server){
		"PUT":  func(s *fakes3.Server) { s.Refuse(fakes3.Failing(503, "SlowDown", http.MethodPut)) },
		"GET":  func(s *fakes3.Server) { s.Refuse(fakes3.Gateway(404, http.MethodGet)) },
		"slow": func(s *fakes3.Server) { s.SetDelay(1500 * time.Millisecond) },
	} {
		t.Run(name, func(t *testing.T) {
			runLoadedCluster(t, func(c *loadedCluster) {
				require.Positive(c, c.status().Nodes[2].Buckets)
				begin(c.endpoints[2])
				<-time.After(30 * time.Second)
				s := c.status()
				require.False(c, s.Healthy())
				require.True(c, s.Nodes[2].StoreUnreachable)
				require.Zero(c, s.Nodes[2].Buckets)
				status, _ := readiness(c.T, c.nodes[2].machine)
				require.Equal(c, http.StatusServiceUnavailable, status)
				c.requireWritesWithin(5 * time.Second)
				c.endpoints[2].Refuse(nil)
				c.endpoints[2].SetDelay(0)
			})
		})
	}
}

func startOnFakeS3(t *testing.T) (*tableFixture, *fakes3.Server) {
	store := fakes3.New(fakes3.Options{}).Start(t)
	m := nodetest.New(t)
	m.Config.Store = store.StoreURL()
	return startTablesOn(t, m), store
}

func TestStoreFaults_ASingleNodeWarnsWhileItsWritesFail(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f, store := startOnFakeS3(t)
		f.create("k int64", protocol.Options{})
		put := func() error { return putBatches(f.ctx, f.plain, pathDescriptor("t"), "", f.rows("k int64", "[1]")) }
		require.NoError(t, put())
		store.Refuse(fakes3.Failing(500, "InternalError", http.MethodPut))
		written := make(chan error, 1)
		go func() { written <- put() }()
		<-time.After(10 * time.Second)
		status, report := readiness(t, f.machine)
		require.Equal(t, http.StatusOK, status)
		require.Contains(t, report, "its writes fail")
		store.Refuse(nil)
		require.NoError(t, <-written)
		<-time.After(2 * time.Second)
		_, report = readiness(t, f.machine)
		require.NotContains(t, report, "object store")
	})
}

func TestStoreFaults_APurgeNamesWhatTheStoreHasKeptOfADroppedTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f, store := startOnFakeS3(t)
		f.ctx = t.Context()
		const schema = "k int64, name string"
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}, Buckets: 1, Lake: true, LakeFreshnessMs: 1000})
		require.NoError(t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", f.rows(schema, `[1,"MARKER41"]`)))
		<-time.After(5 * time.Second)
		purge := func(table string) []string {
			result, err := f.PurgeTable(f.ctx, table)
			require.NoError(t, err)
			return result.Left
		}
		require.Empty(t, purge("t"))
		require.NoError(t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", f.rows(schema, `[2,"later"]`)))
		<-time.After(2 * time.Minute) // for its upload
		kept := map[string][]byte{}
		for _, key := range store.Keys() {
			if strings.HasPrefix(key, "kv/") || strings.HasPrefix(key, "lake/") || strings.Contains(key, "/DEFAULT/") {
				kept[key], _ = store.Object(key)
			}
		}
		_, err := f.CreateTable(f.ctx, "other", f.rows(schema, "").Schema(), protocol.Options{})
		require.NoError(t, err)
		require.NoError(t, f.DropTable(f.ctx, "t"))
		require.Empty(t, purge("other"))
		require.False(t, slices.ContainsFunc(store.Keys(), func(key string) bool {
			data, _ := store.Object(key)
			return bytes.Contains(data, []byte("MARKER41"))
		}))

		<-time.After(15 * time.Minute) // until the dropped lake is forgotten too
		for key, data := range kept {
			store.SetObject(key, data)
		}
		left := strings.Join(purge("other"), "\n")
		for _, kind := range []string{" kv/", " lake/", "/DEFAULT/"} {
			require.Contains(t, left, kind)
		}
		for key := range kept {
			require.Contains(t, left, key)
			store.Remove(key)
		}
		require.Empty(t, purge("other"))
	})
}
