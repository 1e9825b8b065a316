package cluster

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/serverstore"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/interop/docsteps"
	"github.com/tidemark-io/tidemark/interop/server"
)

// busyStore makes uploads, compactions and deletions happen within a test.
var busyStore = []string{
	"--upload.interval=300ms", "--gc.interval=200ms", "--gc.grace=2s", "--compact.interval=1s", "--compact.minor_interval=1s",
	"--remote.log.manager.task.interval.ms=100",
}

func (f *fixture) etcdClient() *clientv3.Client {
	address, _, _ := strings.Cut(strings.TrimPrefix(f.MetaURL, "etcd://"), "/")
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
	f.must(err)
	f.t.Cleanup(func() { _ = client.Close() })
	return client
}

// loseAllButTheStore kills the nodes, and empties their data directories and etcd.
func (f *fixture) loseAllButTheStore() {
	for _, i := range rand.Perm(len(f.Nodes)) {
		f.must(f.Nodes[i].Kill())
		f.must(os.RemoveAll(f.Nodes[i].DataDir()))
	}
	_, err := f.etcdClient().Delete(f.ctx, "/", clientv3.WithPrefix())
	f.must(err)
}

// followManual runs the block of the manual that recovers a single node (0) or a cluster (1).
func (f *fixture) followManual(block int, dataDir string, env ...string) {
	blocks, err := docsteps.Blocks(filepath.Join(install.Root(), "docs", "when-it-breaks", "recovery.md"), "## The node is gone, the bucket is not")
	f.must(err)
	require.Len(f.t, blocks, 2)
	_, err = docsteps.Run(f.ctx, blocks[block], program, append(env, "STORE="+f.StoreURL, "DATA_DIR="+dataDir, "META_URL="+f.MetaURL)...)
	f.must(err)
}

func (f *fixture) eventually(what string, holds func() bool) {
	f.t.Helper()
	require.Eventually(f.t, holds, 3*time.Minute, 50*time.Millisecond, what)
}

func (f *fixture) writeRows(s *server.Server, table, csv string, flags ...string) {
	file := filepath.Join(f.t.TempDir(), "rows.csv")
	f.must(os.WriteFile(file, []byte(csv), 0o600))
	f.cli("", append([]string{"write", table, file, "--flight", s.FlightAddr()}, flags...)...)
}

func TestTheNodeIsGoneTheBucketIsNot(t *testing.T) {
	withACLs := []string{"--enforce-acls=all", "--super.users=User:ANONYMOUS"}
	f := prepare(t, Options{Store: true, Args: slices.Concat(busyStore, withACLs)}).startAll()
	first := f.Nodes[0]
	// The names have the same hash, so the offsets of both groups are saved together.
	const workers, readers = "groupAa", "groupBB"
	f.cli("", "topic", "create", "objects", "--partitions=1", "--config", "tidemark.storage=object", "--config", "retention.ms=123456789")
	f.cli("", "topic", "create", "tiered", "--partitions=1", "--config", "remote.storage.enable=true", "--config", "local.retention.ms=1")
	f.cli("a\nb\nc\n", "produce", "objects")
	f.cli("x\ny\n", "produce", "tiered")
	f.eventually("the segment is in the tier", func() bool {
		starts, _ := f.admin.ListLocalLogStartOffsets(f.ctx, "tiered")
		return starts["tiered"][0].Offset == 2
	})
	f.cli("", "topic", "create", "jobs", "--partitions=1", "--config", "tidemark.storage=object")
	f.cli("1\n2\n3\n4\n5\n", "produce", "jobs")
	f.cli("", "group", "config", workers, "--config", "share.auto.offset.reset=earliest")
	f.cli("", "consume", "jobs", "--group", workers, "--group-protocol=share", "--max=2")
	committed := kadm.Offsets{}
	committed.AddOffset("objects", 0, 2, -1)
	f.eventually("the offset is committed", func() bool { return f.admin.CommitAllOffsets(f.ctx, readers, committed) == nil })
	_, err := f.admin.AlterUserSCRAMs(f.ctx, nil, []kadm.UpsertSCRAM{{User: "reader", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "a long password"}})
	f.must(err)
	f.eventually("the offset is in the store", func() bool { return f.storeHasOffsets(readers) })
	f.cli("", "acl", "allow", "reader", "read", "--topic=objects")
	at := "--flight=" + first.FlightAddr()
	f.cli("", "table", "create", "sales", "--schema=day string, price int32", "--partition-by=day", at)
	f.writeRows(first.Server, "sales", "day,price\nmon,1\ntue,2\n")
	f.cli("", "table", "alter", "sales", "--rename=price=amount", "--add=note string", at)
	f.writeRows(first.Server, "sales", "day,amount,note\nwed,3,new\n")
	f.cli("", "table", "drop", "sales", "--partition=day=tue", at)
	f.writeRows(first.Server, "dropped", "id\n1\n", "--create")
	f.writeRows(first.Server, "kept", "id\n1\n2\n", "--create")
	_, err = f.admin.DeleteRecords(f.ctx, kadm.Offsets{"objects": {0: {Topic: "objects", At: 1}}})
	f.must(err)
	f.cli("", "table", "drop", "dropped", "--flight", first.FlightAddr())
	f.loseAllButTheStore()

	holdsEverything := func(s *server.Server) {
		flight, kafka := "--flight="+s.FlightAddr(), "--server="+s.Addr()
		require.Equal(t, "id\n1\n2\n", f.cli("", "read", "kept", "--format=csv", flight))
		require.ElementsMatch(t, []string{"day,amount,note", "mon,1,", "wed,3,new"},
			strings.Fields(f.cli("", "read", "sales", "--format=csv", flight)))
		require.NotContains(t, f.cli("", "table", "list", flight), "dropped")
		require.Equal(t, "b\nc\n", f.cli("", "consume", "objects", "--from=start", "-n", "2", kafka))
		configs, err := kadm.NewClient(f.client(kgo.SeedBrokers(s.Addr()))).DescribeTopicConfigs(f.ctx, "objects")
		f.must(err)
		require.True(t, slices.ContainsFunc(configs[0].Configs, func(c kadm.Config) bool { return c.MaybeValue() == "123456789" }))
		require.Equal(t, "x\ny\n", f.cli("", "consume", "tiered", "--from=start", "-n", "2", kafka))
		require.Contains(t, f.cli("", "user", "list", kafka), "reader")
		require.Contains(t, f.cli("", "acl", "list", "reader", kafka), "objects")
		require.Regexp(t, `jobs +0 +2 +0 +5 +3\b`, f.cli("", "group", "describe", workers, kafka), "committed, start, end and lag")
		require.Equal(t, "c\n", f.cli("", "consume", "objects", "--group", readers, "-n", "1", kafka))
	}
	f.followManual(1, first.DataDir())
	f.must(f.Start(f.ctx, f.Nodes...))
	holdsEverything(first.Server)
	f.eventually("the offset is committed again", func() bool { return f.admin.CommitAllOffsets(f.ctx, readers, committed) == nil })
	for _, n := range f.Nodes {
		f.must(n.Stop(f.ctx))
	}
	f.loseAllButTheStore()

	alone, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: program, Args: append(withACLs, "--store", f.StoreURL)})
	f.must(err)
	require.ErrorContains(t, alone.Start(f.ctx), "tidemark recover")
	f.followManual(0, alone.DataDir())
	f.must(alone.Start(f.ctx))
	defer func() { f.must(alone.Kill()) }()
	holdsEverything(alone)
}

// storeHasOffsets reports whether the catalog holds offsets of a group.
func (f *fixture) storeHasOffsets(group string) bool {
	store, err := serverstore.ReadObjects(f.ctx, f.StoreURL)
	f.must(err)
	defer func() { _ = store.Close() }()
	clusters, err := storecatalog.Clusters(f.ctx, store)
	if err != nil || len(clusters) == 0 {
		return false
	}
	state, _, err := storecatalog.WithAttachments(f.ctx, store, clusters[0], meta.Empty())
	if err != nil {
		return false
	}
	for _, attachment := range state.List("catalog/recovered/") {
		var saved struct{ Records []struct{ K []byte } }
		f.must(json.Unmarshal(attachment.Value, &saved))
		for _, r := range saved.Records {
			if strings.Contains(string(r.K), group) {
				return true
			}
		}
	}
	return false
}

func prepareOnDirectory(t *testing.T) *fixture {
	store := "file://" + t.TempDir()
	f := prepare(t, Options{Args: append([]string{"--store", store, "--store.shared"}, busyStore...)})
	f.StoreURL = store
	return f.startAll()
}

func TestLosingEveryDiskAndEtcdLosesNothingAcknowledged(t *testing.T) {
	f := prepareOnDirectory(t)
	f.cli("", "topic", "create", "objects", "--partitions=3", "--config", "tidemark.storage=object")
	records := ledger.New("objects")
	load, err := ledger.StartLoad(records, ledger.LoadOptions{
		Client: f.options(), Writers: []ledger.Writer{{Idempotent: true}, {}}, Readers: 1, Buffered: 8,
	})
	f.must(err)
	defer load.Close()
	var addrs []string
	for _, n := range f.Nodes {
		addrs = append(addrs, n.FlightAddr())
	}
	tables, err := ledger.StartTables(f.ctx, ledger.TableOptions{Addrs: addrs, Table: "rows", Buckets: 3, Writers: 2})
	f.must(err)
	defer tables.Stop()
	for round := range 4 {
		f.must(records.WaitAcks(f.ctx, records.Acks()+1+rand.Int64N(300)))
		f.must(tables.WaitAcks(f.ctx, 1+rand.Int64N(2000)))
		if round == 1 { // so that there are snapshots to recover from
			f.must(f.Nodes[2].Stop(f.ctx))
		}
		f.loseAllButTheStore()
		f.followManual(1, f.Nodes[0].DataDir())
		if round == 2 { // and again while the first node takes over the logs
			f.must(f.Nodes[0].Start(f.ctx))
			f.loseAllButTheStore()
			f.followManual(1, f.Nodes[0].DataDir())
		}
		f.must(f.Start(f.ctx, f.Nodes...))
	}
	f.must(load.Stop(f.ctx))
	report, err := records.Verify(f.ctx, f.options()...)
	f.must(err)
	f.must(report.Err())
	f.must(tables.Finish(f.ctx))
}

func TestAnOldEtcdStopsTheNodesUntilItIsRecovered(t *testing.T) {
	f := prepareOnDirectory(t)
	first, etcd := f.Nodes[0], f.etcdClient()
	f.writeRows(first.Server, "rows", "id\n1\n", "--create")
	old, err := etcd.Get(f.ctx, "/", clientv3.WithPrefix())
	f.must(err)
	f.writeRows(first.Server, "rows", "id\n2\n")
	for _, n := range f.Nodes {
		f.must(n.Stop(f.ctx))
	}
	_, err = etcd.Delete(f.ctx, "/", clientv3.WithPrefix())
	f.must(err)
	for _, pair := range old.Kvs {
		if pair.Lease == 0 {
			_, err := etcd.Put(f.ctx, string(pair.Key), string(pair.Value))
			f.must(err)
		}
	}
	for range 2 {
		require.ErrorContains(t, first.Start(f.ctx), "tidemark recover")
	}
	f.followManual(1, first.DataDir())
	f.must(f.Start(f.ctx, f.Nodes...))
	require.Equal(t, "id\n1\n2\n", f.cli("", "read", "rows", "--format=csv", "--flight", first.FlightAddr()))
}

// A store of the last release has no catalog: the backup names the tables, and the objects give their ends.
func TestAnOldBackupCatchesUpFromTheStore(t *testing.T) {
	for _, withCatalog := range []bool{true, false} {
		t.Run(fmt.Sprint("catalog ", withCatalog), func(t *testing.T) {
			f := prepare(t, Options{})
			store, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
			s, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: program, Args: []string{"--store", "file://" + store}})
			f.must(err)
			f.must(s.Start(f.ctx))
			defer func() { f.must(s.Kill()) }()
			f.writeRows(s, "rows", "id\n1\n", "--create")
			f.cli("", "backup", backup, "--data-dir", s.DataDir())
			f.writeRows(s, "rows", "id\n2\n")
			f.must(s.Stop(f.ctx))
			f.must(s.Start(f.ctx))
			f.writeRows(s, "rows", "id\n3\n")
			f.must(s.Kill())
			f.must(os.RemoveAll(s.DataDir()))

			restore := []string{"restore", backup, "--data-dir", s.DataDir(), "--execute"}
			if !withCatalog {
				f.must(os.RemoveAll(filepath.Join(store, "tidemark-catalog")))
				restore = append(restore, "--store", "file://"+store)
			}
			f.cli("", restore...)
			f.must(s.Start(f.ctx))
			require.Equal(t, "id\n1\n2\n3\n", f.cli("", "read", "rows", "--format=csv", "--flight", s.FlightAddr()))
		})
	}
}

func TestDamageInTheCatalogCostsNoMoreThanItHeld(t *testing.T) {
	f := prepare(t, Options{})
	store, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: program, Args: []string{"--store", "file://" + store}})
	f.must(err)
	f.must(s.Start(f.ctx))
	defer func() { f.must(s.Kill()) }()
	f.writeRows(s, "rows", "id\n1\n", "--create")
	f.cli("", "backup", backup, "--data-dir", s.DataDir())
	f.writeRows(s, "rows", "id\n2\n")
	f.must(s.Stop(f.ctx))
	f.must(os.RemoveAll(s.DataDir()))
	saves, err := filepath.Glob(filepath.Join(store, "tidemark-catalog", "*", "log", "0*"))
	f.must(err)
	leaveOut := []string{"--store", "file://" + store, "--data-dir", s.DataDir(), "--leave-out-damaged"}

	attachments := filepath.Join(filepath.Dir(filepath.Dir(saves[0])), "attachments")
	f.must(os.MkdirAll(attachments, 0o700))
	f.must(os.WriteFile(filepath.Join(attachments, "offsets-0"), []byte("damaged"), 0o600))
	plan := f.cli("", append([]string{"recover"}, leaveOut...)...)
	require.Contains(t, plan, "offsets-0")
	require.NotContains(t, plan, "STREAM", "a rebuild from the objects would bring trimmed rows back")

	f.must(os.Remove(saves[1]))
	f.cli("", append([]string{"restore", backup, "--execute"}, leaveOut...)...)
	f.must(s.Start(f.ctx))
	require.Equal(t, "id\n1\n2\n", f.cli("", "read", "rows", "--format=csv", "--flight", s.FlightAddr()))
}

func TestOneSurvivingDataDirectoryComesBackWithItsTopicsAndGroups(t *testing.T) {
	store := []string{"--store", "file://" + t.TempDir(), "--store.shared=true"}
	f := prepare(t, Options{Args: store}).startAll()
	f.StoreURL = store[1]
	f.cli("", "topic", "create", "orders", "--partitions=1")
	f.cli("a\nb\n", "produce", "orders")
	require.Equal(t, "a\n", f.cli("", "consume", "orders", "--group=readers", "--from=start", "-n", "1"))
	f.writeRows(f.Nodes[0].Server, "notes", "id\n1\n", "--create") // which saves the catalog
	for _, n := range f.Nodes {
		f.must(n.Kill())
	}
	alone, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: program, Args: append(store, "--node.id=2")})
	f.must(err)
	f.must(os.RemoveAll(alone.DataDir()))
	f.must(os.Rename(f.Nodes[1].DataDir(), alone.DataDir()))
	f.followManual(0, alone.DataDir())
	f.must(alone.Start(f.ctx))
	f.eventually("the node leads its partitions", func() bool { return exec.Command(program, "cluster", "wait", "--server="+alone.Addr()).Run() == nil })
	defer func() { f.must(alone.Kill()) }()
	require.Equal(t, "b\n", f.cli("", "consume", "orders", "--group=readers", "--from=start", "-n", "1", "--server="+alone.Addr()))
	require.Contains(t, f.cli("", "cluster", "--server="+alone.Addr()), "healthy")
}
