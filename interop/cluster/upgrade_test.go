package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

func TestARollingUpgradeFromTheLastReleaseLosesNothing(t *testing.T) {
	releases, err := server.BuildReleases(install)
	require.NoError(t, err)
	w := startWorkloadOn(t, releases[len(releases)-1].Binary)
	upgrade := func(n *Node) {
		w.must(n.Stop(w.ctx))
		n.UseBinary(program)
		w.must(w.Start(w.ctx, n))
		w.recovered("upgrade of a node")
	}
	upgrade(w.Nodes[0])

	// Old nodes take over from a new one, and must read what it stored.
	w.must(w.Nodes[0].Kill())
	w.awaitFailover(w.Nodes[0])
	w.progress()
	w.must(w.Start(w.ctx, w.Nodes[0]))
	w.recovered("kill of the new node")

	upgrade(w.Nodes[1])
	w.cli("id,name\n1,made by nodes of both releases\n", "write", "mixed", "--create", "--primary-key", "id", "--buckets", "3", "--flight", w.Nodes[0].FlightAddr())
	require.Contains(t, w.cli("", "read", "mixed", "--flight", w.Nodes[2].FlightAddr()), "both releases")

	upgrade(w.Nodes[2])
	require.Contains(t, w.cli("", "read", "mixed", "--flight", w.Nodes[2].FlightAddr()), "both releases")
	w.verify()
}
