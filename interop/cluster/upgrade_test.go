package cluster

import (
	"os/exec"
	"strings"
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
	filtered := []string{"read", "mixed", "--where", "name like 'other%'", "--format", "csv", "--flight"}
	for _, n := range w.Nodes { // an old leader refuses a filter, and a new one applies it
		out, err := exec.Command(program, append(filtered, n.FlightAddr())...).CombinedOutput()
		require.NotContains(t, string(out), "both releases")
		require.True(t, err == nil || strings.Contains(string(out), "need release 0.3.0"), "%s", out)
	}

	upgrade(w.Nodes[2])
	require.Equal(t, "id,name\n", w.cli("", append(filtered, w.Nodes[2].FlightAddr())...))
	require.Contains(t, w.cli("", "read", "mixed", "--flight", w.Nodes[2].FlightAddr()), "both releases")
	w.verify()
}
