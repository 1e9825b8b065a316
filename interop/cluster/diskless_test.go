package cluster

import (
	"cmp"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/ledger"
)

// INTEROP_WIPES sets the number of rounds. The first empties every data directory, the others those of a random set of nodes. At the
// end etcd is lost too, and recovered from the store.
func TestAClusterWithoutDisksLosesNothingWhenAnyOfThemAreWiped(t *testing.T) { wipeDisks(t, "") }

func TestAClusterWithoutDisksLosesNothingWithAWALStoreEither(t *testing.T) {
	wal := t.TempDir()
	wipeDisks(t, "file://"+wal)
	require.DirExists(t, filepath.Join(wal, "tidemark-wal-mark"))
}

func wipeDisks(t *testing.T, walStore string) {
	rounds, err := strconv.Atoi(cmp.Or(os.Getenv("INTEROP_WIPES"), "2"))
	require.NoError(t, err)
	store := "file://" + t.TempDir()
	f := prepare(t, Options{Args: slices.Concat(busyStore, quickTimeouts, []string{
		"--store", store, "--wal-store=" + walStore, "--store.shared", "--log.cleaner.backoff.ms=500", "--diskless",
		"--topic-default", "segment.ms=100", "--topic-default", "min.cleanable.dirty.ratio=0.01", "--topic-default", "delete.retention.ms=5000",
	})}).startAll()
	f.cli("", "topic", "create", "plain", "txn", "--partitions=3")
	f.cli("", "topic", "create", "keyed", "--partitions=3", "--config", "cleanup.policy=compact")
	book := ledger.New("plain")
	load, err := ledger.StartLoad(book, ledger.LoadOptions{
		Client: f.options(), Readers: 1, Group: "readers", Buffered: 4, Writers: []ledger.Writer{{Idempotent: true, MaxBytes: 200}},
	})
	f.must(err)
	defer load.Close()
	txns := ledger.StartTransactions(ledger.TxnOptions{Addrs: f.Addrs(), Topic: "txn", Compacted: "keyed", Partitions: 3, Writers: 2})
	defer txns.Stop()
	progress := func() {
		f.must(book.WaitAcks(f.ctx, book.Acks()+10))
		f.must(txns.WaitCommits(f.ctx, 2+rand.IntN(10)))
	}
	progress()
	for _, topic := range []string{"keyed", "__consumer_offsets", "__transaction_state"} {
		f.eventually(topic+" is compacted", func() bool {
			return slices.ContainsFunc(f.Nodes, func(n *Node) bool { return strings.Contains(n.Output(), "log compacted\" partition="+topic) })
		})
	}
	for round := range rounds {
		count := len(f.Nodes)
		if round > 0 {
			count = 1 + rand.IntN(count)
		}
		var wiped []*Node
		for _, i := range rand.Perm(len(f.Nodes))[:count] {
			n := f.Nodes[i]
			f.must(n.Kill())
			f.must(os.RemoveAll(n.DataDir()))
			wiped = append(wiped, n)
		}
		survive := count < len(f.Nodes) && rand.IntN(2) == 0
		t.Logf("round %d: %d nodes wiped, the others take over: %t", round, count, survive)
		if survive {
			progress()
		}
		f.must(f.Start(f.ctx, wiped...))
		progress()
	}
	f.StoreURL = store
	f.loseAllButTheStore()
	f.followManual(1, f.Nodes[0].DataDir(), "TIDEMARK_WAL_STORE="+walStore)
	f.must(f.Start(f.ctx, f.Nodes...))
	progress()
	if walStore != "" { // the nodes attach it again
		for _, n := range f.Nodes {
			f.must(n.Kill())
		}
		detach := exec.CommandContext(f.ctx, program, "wal", "detach", "--execute", "--store", store, "--wal-store", walStore, "--meta-url", f.MetaURL)
		output, err := detach.CombinedOutput()
		require.NoError(t, err, "%s", output)
		require.Contains(t, string(output), "no row is lost")
		f.must(f.Start(f.ctx, f.Nodes...))
		progress()
	}
	require.Empty(t, txns.Finish(f.ctx))
	f.must(load.Stop(f.ctx))
	report, err := book.Verify(f.ctx, f.options()...)
	f.must(err)
	f.must(report.Err())
	for _, n := range f.Nodes {
		require.NotContains(t, n.Output(), "compaction failed")
	}
}
