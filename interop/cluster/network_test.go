package cluster

import (
	"fmt"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/interop/bench/distantstore"
)

// networkWorkload is a workload whose nodes have machines of their own.
type networkWorkload struct {
	*workload
	network *Network
}

// onNetwork runs a test in a process with its own namespaces, and then checks that nothing acknowledged is lost.
func onNetwork(t *testing.T, test func(networkWorkload)) { onNetworkWith(t, Options{Size: 3}, test) }

func onNetworkWith(t *testing.T, o Options, test func(networkWorkload)) {
	if !IsIsolated() {
		child := Isolated(t.Context(), "-test.run=^"+t.Name()+"$", "-test.v")
		child.Env = append(child.Env, "INTEROP_BINARY="+program)
		out, err := child.CombinedOutput()
		t.Logf("%s", out)
		require.NoError(t, err)
		require.Contains(t, string(out), "--- PASS: "+t.Name())
		return
	}
	network, err := NewNetwork(o.Size)
	require.NoError(t, err)
	require.NoError(t, distantstore.AdmitNodes(t.TempDir()))
	store := distantstore.Start(20*time.Millisecond, false)
	t.Cleanup(store.Close)
	url, err := network.ServeStore(store, distantstore.Bucket)
	require.NoError(t, err)
	o.Network = network
	o.Embedded = true
	o.Args = append(o.Args, "--store", url, "--leader.imbalance.check.interval.seconds=2")
	w := startWorkloadWith(t, o)
	test(networkWorkload{workload: w, network: network})
	w.verify()
}

const probeTimeout = 3 * time.Second

// awaitService waits until so many nodes say that they are ready and each of them reads every table, and until all writers get on.
func (w networkWorkload) awaitService(count int) (ready []*Node) {
	w.t.Helper()
	require.EventuallyWithT(w.t, func(t *assert.CollectT) {
		ready = slices.DeleteFunc(slices.Clone(w.Nodes), func(n *Node) bool { return !n.SaysReady(w.ctx, probeTimeout) })
		require.Equal(t, count, len(ready), "nodes that are ready")
		for _, n := range ready {
			require.NoError(t, n.Scan(w.ctx, 5*probeTimeout, "rows"))
			require.NoError(t, n.Scan(w.ctx, 5*probeTimeout, "rows_sums"))
		}
	}, 2*time.Minute, 300*time.Millisecond)
	w.progress()
	w.must(w.txns.WaitCommits(w.ctx, 2))
	w.must(w.tables.WaitAcks(w.ctx, 250))
	return ready
}

func (w networkWorkload) repair(fault Fault) {
	w.must(w.network.Heal())
	w.must(w.AwaitHealthy(w.ctx))
	w.awaitService(3)
	w.t.Logf("%s: %s", time.Now().Format(time.TimeOnly), fault.Name)
}

func (w networkWorkload) doctor(n *Node) (string, error) {
	args := append([]string{"doctor", "--data-dir", w.t.TempDir(), "--node.id", fmt.Sprint(n.ID)}, w.voterFlags(n.ID)...)
	findings, err := exec.CommandContext(w.ctx, program, args...).CombinedOutput()
	return string(findings), err
}

// cutOff checks that a node leaves while a fault lasts, and rejoins by itself.
func (w networkWorkload) cutOff(fault Fault, n *Node) {
	w.must(w.network.Cut(fault, n.ID))
	require.False(w.t, slices.Contains(w.awaitService(2), n), "%s, and it stays ready", fault.Name)
	require.NotContains(w.t, w.cli("", "cluster"), "healthy")
	if fault.Name == Vanished.Name {
		findings, _ := w.doctor(w.others(n)[0]) // it may exit with 1 for what it finds
		require.Contains(w.t, findings, "its member at "+host(n.ID))
	}
	w.repair(fault)
}

func TestANodeWhosePacketsAreDroppedLeavesAndRejoins(t *testing.T) {
	onNetwork(t, func(w networkWorkload) {
		w.cutOff(Vanished, w.etcdLeader())
		w.cutOff(WithoutPeers, w.others(w.etcdLeader())[0])
		w.cutOff(CannotSend, w.etcdLeader())
		w.cutOff(CannotReceive, w.others(w.etcdLeader())[1])
	})
}

func TestANodeWithoutEtcdOrTheStoreLeavesAndRejoins(t *testing.T) {
	onNetwork(t, func(w networkWorkload) {
		w.cutOff(WithoutEtcd, w.etcdLeader())
		w.cutOff(WithoutStore, w.Nodes[0])
	})
}

func TestOneBrokenLinkCostsOneNodeAndIsNamed(t *testing.T) {
	onNetwork(t, func(w networkWorkload) {
		for i, fault := range []Fault{OneLink, OneLink, OneLink, OneFlightLink} {
			n := w.Nodes[i%len(w.Nodes)] // with and without etcd's leader at one end
			second, third := w.others(n)[0], w.others(n)[1]
			w.must(w.network.Cut(fault, n.ID))
			_, err := third.Await(w.ctx, func(s *clusterstatus.Status) bool { return len(s.BrokenLinks) == 2 })
			w.must(err)
			ready := w.awaitService(2)
			require.True(t, slices.Contains(ready, third))

			link := fmt.Sprintf("node %d cannot reach node %d", n.ID, second.ID)
			require.Contains(t, w.cli("", "cluster"), link)
			findings, err := w.doctor(third)
			require.Contains(t, findings, link)
			require.Error(t, err)

			require.True(t, slices.Equal(ready, w.awaitService(2)), "the same node stays out")
			w.repair(fault)
		}
	})
}

func TestNodesThatLoseAllLinksStayAndServeAgain(t *testing.T) {
	onNetwork(t, func(w networkWorkload) {
		w.must(w.network.Cut(AllLinks, 1))
		for _, n := range w.Nodes {
			_, err := n.Await(w.ctx, func(s *clusterstatus.Status) bool { return s.Stale })
			w.must(err)
			w.eventually("no connection to another node waits for TCP's next retransmission", func() bool {
				filter := fmt.Sprintf("sport = :%d and not dst %s", etcdPort+1, host(n.ID))
				open, err := exec.Command("ss", "-N", namespace(n.ID), "-Htn", "state", "established", filter).Output()
				return err == nil && len(open) == 0
			})
		}
		require.Contains(t, w.cli("", "cluster"), "no quorum")
		for _, n := range w.Nodes {
			require.True(t, n.SaysReady(w.ctx, time.Minute))
		}
		w.repair(AllLinks)

		var stopping errgroup.Group
		for _, n := range w.Nodes {
			stopping.Go(func() error { return n.Stop(w.ctx) })
		}
		w.must(stopping.Wait())
		for _, n := range w.Nodes {
			require.NotContains(t, n.Output(), "takes too long")
		}
		w.must(w.Start(w.ctx, w.Nodes...))
		w.recovered("stop of all")
	})
}
