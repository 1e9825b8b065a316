package cluster

import (
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/etcd"
	"github.com/tidemark-io/tidemark/interop/server"
)

// upgradedIngestions are enough for every node to own one.
var upgradedIngestions = []string{"orders", "users", "events", "clicks"}

func TestARollingUpgradeFromTheLastReleaseLosesNothing(t *testing.T) {
	t.Parallel()
	releases, err := server.Releases(install)
	require.NoError(t, err)
	from := releases[len(releases)-1]
	t.Run("embedded etcd", func(t *testing.T) { testRollingUpgrade(t, from, true) })
	t.Run("outside etcd", func(t *testing.T) { testRollingUpgrade(t, from, false) })
}

func testRollingUpgrade(t *testing.T, from server.Release, embedded bool) {
	require.NoError(t, from.Build(install))
	released := from.Binary
	args := slices.Concat(quickTimeouts, []string{"--sql-python", install.Path("venv", "bin", "python"), "--sql-workers=1"})
	w := startWorkloadWith(t, Options{Binary: released, Embedded: embedded, Args: args})
	at := func(n *Node) string { return "--flight=" + n.FlightAddr() }

	w.cli("", "topic", "create", "json", "--partitions=3")
	steps := []string{"0"}
	w.cli(`{"step": 0}`, "produce", "json")
	for _, name := range upgradedIngestions {
		w.output(exec.Command(released, "ingest", "create", name, "--topic=json", "--schema=step int64", "--lake", "--buckets=2", "--wait", at(w.Nodes[0])))
	}
	// The view goes from one release to the other and back if the first node runs it. The id of its table decides that.
	for {
		w.cli("", "view", "create", "totals", "select count(*) as n, sum(step) as total from orders", at(w.Nodes[0]))
		if strings.Contains(w.cli("", "view", "describe", "totals", "--output=json", at(w.Nodes[0])), `"node": 1,`) {
			break
		}
		w.cli("", "view", "delete", "totals", at(w.Nodes[0]))
	}
	w.cli("", "topic", "create", "retried", "--partitions=3")
	w.postWithIdempotencyKey(w.Nodes[0], "retried")
	// ingest shows that each ingestion and lake has an owner, whichever release its nodes run.
	ingest := func(through *Node) {
		steps = append(steps, fmt.Sprint(len(steps)))
		w.cli(fmt.Sprintf(`{"step": %d}`, len(steps)-1), "produce", "json")
		for _, name := range upgradedIngestions {
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				out, err := exec.Command(released, "read", name, "--format=csv", at(through)).Output()
				require.NoError(c, err)
				require.Equal(c, steps, slices.Sorted(slices.Values(strings.Fields(string(out))[1:])))
			}, 2*time.Minute, 200*time.Millisecond, name)
			w.output(exec.Command(released, "table", "sync", name, at(through)))
		}
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			out, err := exec.Command(released, "view", "describe", "totals", "--wait", at(through)).CombinedOutput()
			require.NoError(c, err, "%s", out)
		}, 2*time.Minute, 200*time.Millisecond)
		n := len(steps)
		totals := w.output(exec.Command(released, "read", "totals", "--columns=n,total", "--format=csv", at(through)))
		require.Equal(t, fmt.Sprintf("n,total\n%d,%d\n", n, n*(n-1)/2), totals)
		w.postWithIdempotencyKey(through, "retried")
	}
	upgrade := func(n *Node) {
		w.must(n.Stop(w.ctx))
		n.UseBinary(program)
		w.must(w.Start(w.ctx, n))
		w.recovered("upgrade of a node")
		ingest(n)
	}
	upgrade(w.Nodes[0])

	// Old nodes take over from a new one, and must read what it stored. That includes a changelog, which it has compressed.
	numbers := "id,n\n"
	for id := range 3000 {
		numbers += fmt.Sprintf("%d,%d\n", id, -id)
	}
	w.cli(numbers, "write", "numbers", "--create", "--primary-key=id", "--buckets=3", at(w.Nodes[0]))
	w.must(w.Nodes[0].Kill())
	w.awaitFailover(w.Nodes[0])
	w.progress()
	ingest(w.Nodes[1])
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		out, err := exec.Command(released, "read", "numbers", "--changes", "--format=csv", at(w.Nodes[1])).Output()
		require.NoError(c, err)
		require.Equal(c, 3000, strings.Count(string(out), "+I"))
	}, time.Minute, 200*time.Millisecond)
	w.must(w.Start(w.ctx, w.Nodes[0]))
	w.recovered("kill of the new node")

	upgrade(w.Nodes[1])
	w.cli("id,n,name\n1,2,made by nodes of both releases\n", "write", "mixed", "--create", "--primary-key=id", "--buckets=3", at(w.Nodes[0]))
	require.Contains(t, w.cli("", "read", "mixed", at(w.Nodes[2])), "both releases")
	// Nodes of both releases write errors and replay them.
	w.cli("no json", "produce", "json")
	replay := func() {
		for _, name := range upgradedIngestions {
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				out, err := exec.Command(released, "ingest", "replay", name, at(w.Nodes[0])).Output()
				require.NoError(c, err)
				require.Contains(c, string(out), "0 moved into the table, 1 kept")
				// A replay that began before the ingestion was past the record leaves it for the next, with another code.
				row, err := exec.Command(program, "read", name+"_errors", "--format=jsonl", at(w.Nodes[2])).Output()
				require.NoError(c, err)
				require.Contains(c, string(row), `"reason_code":"does_not_fit"`)
			}, time.Minute, 200*time.Millisecond, name)
		}
	}
	replay()
	// Nodes of both releases lead buckets of the table, and so take part in the swap.
	w.output(exec.Command(released, "table", "rebuild", "mixed", "--buckets=6", at(w.Nodes[2])))
	require.Contains(t, w.cli("", "read", "mixed", at(w.Nodes[0])), "both releases")

	if !embedded {
		require.Equal(t, meta.OldestLevel, w.metadataLevel(), "the last node could not read a higher one")
	}
	upgrade(w.Nodes[2])
	if !embedded {
		w.eventually("the level rises", func() bool { return w.metadataLevel() == meta.NewestLevel })
	}
	replay()
	require.Contains(t, w.cli("", "read", "mixed", at(w.Nodes[2])), "both releases")
	require.Equal(t, "{}\n", w.cli("", "consume", "retried", "--until-end"), "nodes of both releases have found the retry")
	w.verify()
}

// The client is in the zone of the first node. It writes and reads through that node, whichever releases it and the leaders run.
func TestClientsStayInTheirZoneDuringARollingUpgrade(t *testing.T) {
	releases, err := server.Releases(install)
	require.NoError(t, err)
	from := releases[len(releases)-1]
	require.NoError(t, from.Build(install))
	f := prepare(t, Options{Binary: from.Binary, Store: true, Racks: true, Proxied: true}).startAll()
	order := []*Node{f.Nodes[1], f.Nodes[0], f.Nodes[2]}
	topicAfter := func(n *Node) string { return fmt.Sprint("after-", n.ID) }
	for _, n := range order {
		f.cli("", "topic", "create", topicAfter(n), "--partitions=3", "--config", "tidemark.storage=object")
	}
	f.cli("", "cluster", "alter", "--config", "tidemark.zone.writes=*")
	for _, n := range order {
		f.must(n.Stop(f.ctx))
		n.UseBinary(program)
		f.must(f.Start(f.ctx, n))
		f.cli("", "cluster", "elect", topicAfter(n))
		f.eventually("every node leads a partition", func() bool {
			metadata, _ := f.admin.Metadata(f.ctx, topicAfter(n))
			leaders := map[int32]bool{}
			for _, p := range metadata.Topics[topicAfter(n)].Partitions {
				leaders[p.Leader] = true
			}
			return len(leaders) == len(f.Nodes) && !leaders[-1]
		})
		for _, produces := range []bool{true, false} {
			crossed, _ := f.crossedDuring(func() { f.runFranz(zoneJob{topic: topicAfter(n), clientID: "app,rack=zone-1", produces: produces}) })
			t.Logf("after the upgrade of node %d, %.0f bytes crossed; producing: %t", n.ID, crossed, produces)
			require.Less(t, crossed, float64(zoneRecords*zoneRecordBytes/4), "each of the other leaders has a third")
		}

		admin := kadm.NewClient(f.client(kgo.SeedBrokers(n.Addr()), kgo.ClientID(fmt.Sprintf("trimmer-%d,rack=zone-1", n.ID))))
		f.eventually("a client with a zone deletes records", func() bool {
			ends, _ := admin.ListEndOffsets(f.ctx, topicAfter(n))
			deleted, err := admin.DeleteRecords(f.ctx, ends.Offsets())
			return err == nil && deleted.Error() == nil && len(deleted.Sorted()) == 3
		})
	}
}

// postWithIdempotencyKey sends the same request each time, until the node has stored it.
func (f *fixture) postWithIdempotencyKey(n *Node, topic string) {
	require.EventuallyWithT(f.t, func(c *assert.CollectT) {
		request, err := http.NewRequestWithContext(f.ctx, "POST", "http://"+n.HTTPAddr()+"/v0/events?allow_no_table=true&name="+topic, strings.NewReader("{}"))
		require.NoError(c, err)
		request.Header.Set("Idempotency-Key", "once")
		response, err := http.DefaultClient.Do(request)
		require.NoError(c, err)
		require.NoError(c, response.Body.Close())
		require.Equal(c, http.StatusAccepted, response.StatusCode)
	}, time.Minute, 200*time.Millisecond)
}

// metadataLevel needs an outside etcd.
func (f *fixture) metadataLevel() meta.Level {
	config, err := etcd.ParseURL(f.MetaURL, etcd.Credentials{})
	f.must(err)
	backend, err := etcd.Open(f.ctx, config)
	f.must(err)
	defer func() { _ = backend.Close() }()
	log, err := meta.Open(f.ctx, backend, meta.Options{})
	f.must(err)
	defer func() { _ = log.Close() }()
	return log.View().Level()
}
