package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// The steps follow docs/running-it/cluster.md.
func TestEmbeddedNodeBecomesThreeAndIsDrained(t *testing.T) {
	f := prepare(t, Options{})
	first := f.Nodes[0]
	alone, err := server.NewTidemark(server.TidemarkOptions{Dir: first.DataDir(), Binary: program})
	f.must(err)
	f.must(alone.Start(f.ctx))
	f.cli("", "topic", "create", "orders", "--partitions=3", "--server", alone.Addr())
	f.cli("a\nb\n", "produce", "orders", "--partition=0", "--server", alone.Addr())
	f.must(alone.Stop(f.ctx))

	backup := filepath.Join(t.TempDir(), "backup")
	f.cli("", "backup", backup, "--data-dir", first.DataDir())
	f.must(os.Remove(filepath.Join(first.DataDir(), "metadata.db")))
	f.cli("", "restore", backup, "--data-dir", first.DataDir(), "--meta-url", f.MetaURL, "--skip-producer-ids=0", "--execute")
	f.must(first.Start(f.ctx))
	f.must(f.Start(f.ctx, f.Nodes[1:]...))

	require.Contains(t, f.cli("", "cluster", "rebalance", "--replicas=2", "--dry-run"), "orders")
	require.Contains(t, f.cli("", "cluster", "rebalance", "--replicas=2"), "3 partitions reassigned")
	require.Regexp(t, `healthy\n.*\n(\d .* 2 +0 +active.*\n){3}$`, f.cli("", "cluster"))
	require.Equal(t, "node 1 is empty\n", f.cli("", "cluster", "drain", "1"))
	f.must(first.Kill())
	f.awaitFailover(first)
	require.Contains(t, f.cli("", "cluster"), "fenced, drained")
	f.cli("", "cluster", "remove", "1")
	f.must(f.Nodes[1].Stop(f.ctx))
	require.Regexp(t, `(?s)3 partitions under-replicated.*orders +0 +3 +\d,\d +3\n`, f.cli("", "cluster"))
	require.Contains(t, f.metrics(f.Nodes[2]), "\ntidemark_cluster_partitions_under_replicated 3\n")
	require.Equal(t, "a\nb\n", f.cli("", "consume", "orders", "--from=start", "-n", "2"))
}

func TestKafkasReassignmentAndElectionTools(t *testing.T) {
	f := prepare(t, Options{Args: []string{"--auto.leader.rebalance.enable=false", "--broker.session.timeout.ms=20s"}}).startAll()
	tool := func(class string, args ...string) string {
		return f.output(install.Java("org.apache.kafka.tools."+class, append(args, "--bootstrap-server", f.Nodes[1].Addr())...))
	}
	f.cli("", "topic", "create", "t", "-r", "1")
	f.cli("a\n", "produce", "t")
	plan := filepath.Join(t.TempDir(), "plan.json")
	f.must(os.WriteFile(plan, []byte(`{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[3,1]}]}`), 0o600))
	const reassign = "reassign.ReassignPartitionsCommand"
	require.Contains(t, tool(reassign, "--execute", "--throttle", "1000000", "--reassignment-json-file", plan), "Successfully started")
	f.must(f.AwaitHealthy(f.ctx))
	require.Contains(t, f.cli("", "cluster", "--config"), "follower.replication.throttled.rate")
	require.Contains(t, tool(reassign, "--verify", "--reassignment-json-file", plan), "t-0 is completed")
	require.NotContains(t, f.cli("", "cluster", "--config"), "throttled")
	require.Contains(t, tool("LeaderElectionCommand", "--election-type", "preferred", "--all-topic-partitions"), "Successfully completed")
	p := f.partition("t")
	require.Equal(t, []any{int32(3), []int32{3, 1}}, []any{p.Leader, p.Replicas})
	require.Equal(t, "0 leaders elected\n", f.cli("", "cluster", "elect", "t"))
}

func TestSharedConsumeAcquiresOnlyWhatItPrints(t *testing.T) {
	f := prepare(t, Options{Args: []string{"--group.share.delivery.count.limit=1"}}).startAll()
	f.cli("", "topic", "create", "jobs", "--partitions=3")
	f.cli("", "group", "config", "g", "--config", "share.auto.offset.reset=earliest")
	var want, got []string
	for _, p := range []string{"0", "1", "2"} {
		f.cli(p+"a\n"+p+"b\n", "produce", "jobs", "--partition", p)
		want = append(want, p+"a\n", p+"b\n")
	}
	for i := range want {
		if i == 3 {
			f.must(f.Nodes[1].Kill())
			f.awaitFailover(f.Nodes[1])
		}
		got = append(got, f.cli("", "consume", "jobs", "--group=g", "--group-protocol=share", "--max=1"))
	}
	require.ElementsMatch(t, want, got)
}
