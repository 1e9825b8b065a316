package integration

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// awaitJobs waits until a server's jobs, one on each line as "KIND NAME STATE LAG REASON", match an expression as a whole.
func awaitJobs(ctx context.Context, t *testing.T, server kmsg.Requestor, req jobapi.Request, want string) (list *jobapi.List) {
	t.Helper()
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		resp, err := jobapi.Call(ctx, server, req)
		require.NoError(t, err)
		list = resp.List
		var lines []string
		for _, job := range list.Jobs {
			lag := "-"
			if job.Records != nil {
				lag = fmt.Sprint(*job.Records)
			}
			lines = append(lines, strings.TrimSpace(fmt.Sprintln(job.Kind, job.Name, job.State, lag, job.Reason)))
		}
		require.Regexp(t, "^"+want+"$", strings.Join(lines, "\n"))
	}, patience, poll)
	return list
}

func TestJobs_AFailingIngestionShowsInTheListTheOverviewAndTheMetric(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		console := caller{t: t, node: r.Node()}
		expect := func(want string) { awaitJobs(r.ctx, t, r.kafka, jobapi.Request{}, want) }
		r.produce(0, `{"n": 1}`)
		r.create(protocol.IngestionSpec{})
		expect("ingestion i running 0")
		console.has("GET overview", "", "problems", "[]")
		require.Contains(t, r.metrics(), `tidemark_jobs{kind="ingestion",state="failing"} 0`)

		require.NoError(t, r.tables.DropTable(r.ctx, "rows"))
		r.produce(0, `{"n": 2}`, `{"n": 3}`)
		expect(`ingestion i failing 2 table "default.rows" was dropped.*`)
		console.has("GET overview", "", "problems.#.severity", `["error"]`)
		require.Contains(t, console.expect(http.StatusOK, "GET overview", ""), "The ingestion i is failing: table")
		require.Contains(t, r.metrics(), `tidemark_jobs{kind="ingestion",state="failing"} 1`)

		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		expect("ingestion i paused 2")
		console.has("GET overview", "", "problems", "[]")
	})
}

func TestJobs_ALakeCountsItsMissingRowsAndFollowsARebuild(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		f := startTables(t)
		kafka, err := newKafkaClient(kgo.SeedBrokers(f.machine.Addr()))
		require.NoError(t, err)
		t.Cleanup(kafka.Close)
		expect := func(want string) { awaitJobs(f.ctx, t, kafka, jobapi.Request{}, want) }
		sync := func() {
			_, err := f.SyncTable(f.ctx, "t")
			require.NoError(t, err)
		}
		f.create("k int64, n int64", protocol.Options{Buckets: 2, Lake: true, LakeFreshnessMs: 3_600_000})
		sync()
		f.write("k int64, n int64", "[1,1] [2,1] [3,1]")
		expect("lake default.t running 3")
		sync()
		expect("lake default.t running 0")

		rebuild := protocol.RebuildTable{Name: "t"}
		rebuild.PrimaryKey = []string{"n"}
		_, err = f.RebuildTable(f.ctx, rebuild)
		require.NoError(t, err)
		expect("lake default.t running 0\nrebuild default.t stopped - .+")
		awaitJobs(f.ctx, t, kafka, jobapi.Request{ProblemsOnly: true}, "")

		rebuild.PrimaryKey = []string{"k"}
		_, err = f.RebuildTable(f.ctx, rebuild)
		require.NoError(t, err)
		expect("lake default.t running 0\nrebuild default.t done -")
		f.rebuild(protocol.Reshape{})
		expect("lake default.t running 0\nrebuild default.t done -")
		metrics := caller{t: t, node: f.machine.Node()}.expect(http.StatusOK, "GET /metrics", "")
		require.Contains(t, metrics, `tidemark_lake_files{table="default.t"}`)
		require.NotContains(t, metrics, "__new_")
	})
}

func TestJobs_AnyNodeListsAllAndThoseOfADrainedOrDeadNodeMove(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		c := newCluster(t, 2)
		nodetest.ShareStore(c.machines)
		var nodes []*tableFixture
		for _, m := range c.machines {
			nodes = append(nodes, startTablesOn(t, m))
		}
		c.awaitHealthy()
		c.create("t", nil, []int32{1, 2}) // a drain would move a single replica to the node that is killed
		for _, name := range []string{"a", "b", "c", "d"} {
			spec := protocol.IngestionSpec{Name: name, Topic: "t", Table: name}
			_, err := nodes[0].CreateIngestion(c.ctx, protocol.CreateIngestion{IngestionSpec: spec})
			require.NoError(t, err)
		}
		client := c.client()
		const allRunning = "(ingestion [a-d] running 0\n?){4}"
		list := awaitJobs(c.ctx, t, client.Broker(1), jobapi.Request{}, allRunning)
		require.Equal(t, list, awaitJobs(c.ctx, t, client.Broker(2), jobapi.Request{}, allRunning))
		isOnSecondNode := func(job jobapi.Job) bool { return job.Node == 2 }
		require.True(t, slices.ContainsFunc(list.Jobs, isOnSecondNode))

		_, err := nodes[0].CreateTable(c.ctx, "lake", schema, protocol.Options{Buckets: 2, Lake: true})
		require.NoError(t, err)
		for _, drained := range []int{1, 2} {
			c.configure("tidemark.drained.nodes", fmt.Sprint(drained))
			require.EventuallyWithT(t, func(t *assert.CollectT) {
				for id, want := range map[int]jobapi.Load{drained: {}, 3 - drained: {Owned: 5}} {
					resp, err := jobapi.Call(c.ctx, client.Broker(id), jobapi.Request{Load: true})
					require.NoError(t, err)
					require.Equal(t, want, *resp.Load)
				}
			}, patience, poll)
		}
		require.NoError(t, nodes[0].DropTable(c.ctx, "lake"))
		c.configure("tidemark.drained.nodes", "1")

		c.kill(2)
		list = awaitJobs(c.ctx, t, client.Broker(1), jobapi.Request{}, allRunning)
		require.False(t, slices.ContainsFunc(list.Jobs, isOnSecondNode), "the jobs of a dead node run only once they have moved")
	})
}

func TestJobs_EveryNodeNamesAnOfflineTableAndItsRepair(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		c := newCluster(t, 3)
		nodetest.ShareStore(c.machines)
		var nodes []*tableFixture
		for _, m := range c.machines {
			nodes = append(nodes, startTablesOn(t, m))
		}
		c.awaitHealthy()
		f := nodes[0]
		f.create("k int64", protocol.Options{PrimaryKey: []string{"k"}, Buckets: 1, Lake: true})
		f.write("k int64", "[1] [2]")
		_, err := f.PurgeTable(f.ctx, "t") // so that the changelog cannot restore the rows
		require.NoError(t, err)
		table, err := f.DescribeTable(f.ctx, "t")
		require.NoError(t, err)
		store, err := dir.Open(f.machine.Wrap(f.machine.FS), f.machine.Config.Store)
		require.NoError(t, err)
		snapshot, err := objstore.ListAll(f.ctx, store.List, "kv/")
		require.NoError(t, err)
		for _, object := range snapshot {
			require.NoError(t, store.Delete(f.ctx, object.Key))
		}
		require.NoError(t, store.Close())
		leader := table.Buckets[0].Leader.ID
		c.kill(leader)

		client := c.client()
		const hint = "see 'tidemark table repair default.t'"
		require.EventuallyWithT(t, func(t *assert.CollectT) { // a closed bucket shows its damage only when it is used
			_, err := nodes[leader%3].Lookup(c.ctx, "t", f.rows("k int64", "[1]"))
			require.ErrorContains(t, err, hint)
		}, patience, poll)
		for _, id := range []int32{leader%3 + 1, (leader+1)%3 + 1} {
			awaitJobs(c.ctx, t, client.Broker(int(id)), jobapi.Request{},
				"lake default.t failing - its table is offline\ntable default.t failing - bucket 0 is offline: .*"+hint)
		}
	})
}

func TestJobs_ACallerSeesWhatItMayDescribeAndReasonsIfItMayRead(t *testing.T) {
	t.Parallel()
	s := newAccessRig(t, nodetest.New(t))
	admin := s.kafka("admin")
	require.NoError(t, admin.ProduceSync(s.ctx, &kgo.Record{Topic: "secret", Value: []byte("no JSON")}).FirstErr())
	tables, err := tableclient.Dial(s.flight(0).Target(), grpc.WithTransportCredentials(credentials.NewTLS(s.ca.Client(s.ca.Issue("admin", patience).Pair))))
	require.NoError(t, err)
	t.Cleanup(func() { _ = tables.Close() })
	spec := protocol.IngestionSpec{Name: "i", Topic: "secret", Table: "rows", Format: "json", OnError: protocol.OnErrorPause}
	_, err = tables.CreateIngestion(s.ctx, protocol.CreateIngestion{IngestionSpec: spec})
	require.NoError(t, err)
	const withReason = "ingestion i failing 1 paused by a record: .+"
	awaitJobs(s.ctx, t, admin, jobapi.Request{}, withReason)

	alice := s.kafka("alice")
	expect := func(want string) *jobapi.List { return awaitJobs(s.ctx, t, alice, jobapi.Request{}, want) }
	s.allow(kadm.OpDescribe, "secret")
	require.Zero(t, expect("").HiddenProblems)
	_, err = s.admin.CreateACLs(s.ctx, kadm.NewACLs().Allow("User:alice").AllowHosts("*").Clusters().Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral))
	require.NoError(t, err)
	require.Equal(t, 1, expect("").HiddenProblems)
	_, err = jobapi.Call(s.ctx, alice, jobapi.Request{Local: true})
	require.ErrorContains(t, err, "alice")

	s.allow(kadm.OpDescribe, "default.rows")
	expect(`ingestion i failing 1 \(shown to those who may read its source\)`)
	s.allow(kadm.OpRead, "secret")
	expect(withReason)
}
