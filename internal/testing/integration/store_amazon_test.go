package integration

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/embedded"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// policyOfTheManual returns the policy for the prefix "prod" of the bucket "bucket".
func policyOfTheManual(t *testing.T) *fakes3.Policy {
	page, err := os.ReadFile("../../../docs/running-it/cloud-setup.md")
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)```json\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, block)
	policy, err := fakes3.ParsePolicy(strings.ReplaceAll(string(block[1]), "BUCKET", "bucket"))
	require.NoError(t, err)
	return policy
}

// The bucket scans so few markers that the WAL and the catalog soon have a history.
func TestAmazon_TheLedgerAFailoverAPurgeAndARecoveryNeedOnlyTheManualsPolicy(t *testing.T) {
	sweep.OnlyWhole(t)
	simulation.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		bucket := fakes3.New(fakes3.Options{Bucket: "bucket", ScanLimit: 20, Policy: policyOfTheManual(t)}).StartAsAmazon(t)
		var nodes []*tableFixture
		var addrs []string
		for i, m := range nodetest.NewCluster(t, 3) {
			m.Config.Store = bucket.AmazonURL("prod")
			m.Config.Cluster.SessionTimeout = 5 * time.Second
			m.Config.Streams.UploadInterval = 2 * time.Second
			nodes = append(nodes, startTablesOn(t, m))
			nodes[i].ctx = ctx
			addrs = append(addrs, nodes[i].address)
		}
		load, err := ledger.StartTables(ctx, ledger.TableOptions{
			Addrs: addrs, Table: "ledger", Buckets: 3, Writers: 1, Pace: 100 * time.Millisecond, Dial: []grpc.DialOption{flightDialer},
		})
		require.NoError(t, err)
		defer load.Stop()
		<-time.After(90 * time.Second)
		nodes[2].machine.CutPower(nodetest.Cut{})
		require.NoError(t, load.WaitAcks(ctx, 100))
		nodes[2].machine.Start()
		require.NoError(t, load.Finish(ctx))
		_, hasStart := bucket.Object("prod/tidemark-catalog/start")
		require.True(t, hasStart, "the catalog has shown a history")

		f := nodes[0]
		const schema = "k int64, name string"
		_, err = f.CreateTable(ctx, "erased", f.rows(schema, "").Schema(), protocol.Options{Lake: true})
		require.NoError(t, err)
		require.NoError(t, putBatches(ctx, f.plain, pathDescriptor("erased"), "", f.rows(schema, `[1,"MARKER41"]`)))
		require.NoError(t, f.DropTable(ctx, "erased"))
		f.create(schema, protocol.Options{Buckets: 1})
		purged, err := f.PurgeTable(ctx, "t")
		require.NoError(t, err)
		require.Empty(t, purged.Left)
		for _, key := range bucket.Keys() {
			data, _ := bucket.Object(key)
			require.False(t, bytes.Contains(data, []byte("MARKER41")), key)
		}

		f.write(schema, `[2,"only in the WAL"]`)
		for _, n := range nodes {
			n.machine.CutPower(nodetest.Cut{})
		}
		dir := t.TempDir()
		_, err = offline.RecoverMeta(ctx, dir, offline.RecoverOptions{Store: bucket.AmazonURL("prod"), NodeID: 1, Execute: true})
		require.NoError(t, err)
		config := node.Config{DataDir: dir, NodeID: 1, Store: bucket.AmazonURL("prod"), Kafka: []node.Listener{{Listen: nodetest.FreePort()}}}
		file, err := embedded.Open(filepath.Join(dir, "metadata.db"), embedded.Options{})
		require.NoError(t, err)
		config.Meta = struct{ meta.Backend }{file} // for a file, the node opens a real socket for backups, which stops the simulated clock
		config.SQL.Disabled = true
		config.Tables.Flight.Listen = nodetest.FreePort()
		recovered, err := node.Open(ctx, config)
		require.NoError(t, err)
		defer func() { require.NoError(t, recovered.Close(ctx)) }()
		client, err := tableclient.Dial(recovered.Addrs().Flight.String(), flightDialer)
		require.NoError(t, err)
		defer func() { _ = client.Close() }()
		after := &tableFixture{Client: client, t: t, ctx: ctx}
		require.Contains(t, after.read(tableclient.ReadOptions{}), "only in the WAL")
	})
}

func TestStoreFaults_AStartThatScansDeletedObjectsNamesItsStepAndEnds(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		store := fakes3.New(fakes3.Options{ScanLimit: 10}).Start(t)
		m := nodetest.New(t)
		m.Config.Store = store.StoreURL()
		f := startTablesOn(t, m)
		f.ctx = t.Context()
		f.create("k int64", protocol.Options{Buckets: 1})
		f.write("k int64", "[1]")
		m.CutPower(nodetest.Cut{})
		for _, key := range store.Keys() {
			for i := 0; strings.Contains(key, "/wal/") && i < 200; i++ {
				store.Remove(fmt.Sprint(key, i))
			}
		}
		store.Refuse(func(r *http.Request) (int, string) {
			if r.URL.Query().Has("continuation-token") {
				<-time.After(2 * time.Second)
			}
			return 0, ""
		})
		var log bytes.Buffer
		m.Config.Log = slog.New(slog.NewTextHandler(&log, nil))
		m.Start()
		<-time.After(25 * time.Second)
		_, report := readiness(t, m)
		require.Contains(t, report, "has been listing and fencing the WAL for")
		<-time.After(5 * time.Minute)
		_, report = readiness(t, m)
		require.NotContains(t, report, "has been")
		require.Equal(t, "[1]", f.all())
		store.Refuse(nil)
		m.Stop()
		require.Contains(t, log.String(), `step="listing and fencing the WAL"`)
	})
}
