//go:build peers

package capture

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/interop/cluster"
)

// Installations of setup.sh.
const oldest, newest = "postgresql-oldest", "postgresql-newest"

func TestEverySceneOnTheOldestPostgreSQL(t *testing.T) { runEveryScene(t, oldest) }

func TestEverySceneOnTheNewestPostgreSQL(t *testing.T) { runEveryScene(t, newest) }

// CAPTURE_ROUNDS sets the rounds of random writes and migrations.
func runEveryScene(t *testing.T, postgres string) {
	for _, script := range [][]string{{"capture/faults.py"}, {"capture/commands.py"}, {"capture/samples.py", "Samples"}} {
		t.Run(script[0], func(t *testing.T) {
			t.Parallel()
			run(t, python(postgres, script[0], script[1:]...))
		})
	}
	runScenes(t, postgres)
	t.Run("random", func(t *testing.T) {
		t.Parallel()
		seed := fmt.Sprint(sweep.Seed(t))
		runRandom(t, postgres, seed, cmp.Or(os.Getenv("CAPTURE_ROUNDS"), "3"))
	})
}

func TestTheTablesOfApplicationsEqualTheirSource(t *testing.T) { runOnBoth(t, "Applications") }

func TestTheTablesOfSampleDatabasesEqualTheirSource(t *testing.T) { runOnBoth(t, "Downloads") }

func runOnBoth(t *testing.T, class string) {
	for _, postgres := range []string{oldest, newest} {
		t.Run(postgres, func(t *testing.T) {
			t.Parallel()
			run(t, python(postgres, "capture/samples.py", class))
		})
	}
}

func runScenes(t *testing.T, postgres string) {
	const parts = 3
	for part := range parts {
		t.Run(fmt.Sprint(part), func(t *testing.T) {
			t.Parallel()
			scenes := python(postgres, "capture/scenes.py")
			scenes.Env = append(scenes.Env, fmt.Sprintf("CAPTURE_PART=%d/%d", part, parts))
			run(t, scenes)
		})
	}
}

func runRandom(t *testing.T, postgres, seed, rounds string) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	files := t.TempDir() // the script searches all of them
	store := filepath.Join(files, "store")
	require.NoError(t, os.Mkdir(store, 0o700))
	c, err := cluster.Start(ctx, cluster.Options{
		Install: install, Binary: binary, Dir: files,
		Args: []string{"--store", "file://" + store, "--store.shared", "--wal.batch_interval=20ms", "--broker.session.timeout.ms=2s"},
	})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	var flights []string
	for _, n := range c.Nodes {
		flights = append(flights, n.FlightAddr())
	}
	script := python(postgres, "capture/random.py", seed, rounds, strings.Join(flights, ","), "http://"+c.Nodes[0].HTTPAddr()+"/iceberg", files)
	var stderr bytes.Buffer
	script.Stderr = &stderr
	answers, err := script.StdinPipe()
	require.NoError(t, err)
	requests, err := script.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, script.Start())
	defer func() { _ = answers.Close() }() // upon which the script stops its PostgreSQL
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		var id int
		_, err := fmt.Sscanf(lines.Text(), "restart %d", &id)
		require.NoError(t, err)
		failOver(ctx, t, c, c.Nodes[id-1])
		_, _ = fmt.Fprintln(answers, "done") // Wait has the reason of a failure
	}
	if err := script.Wait(); err != nil {
		t.Errorf("seed %s: %v\n%s", seed, err, &stderr) // first, since long output is often cut
		for _, n := range c.Nodes {
			out := n.Output()
			t.Logf("node %d:\n%s", n.ID, out[max(0, len(out)-5000):])
		}
	}
}

// failOver kills a node, and starts it again once the others have taken its work.
func failOver(ctx context.Context, t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	require.NoError(t, n.Kill())
	_, err := c.Nodes[n.ID%3].Await(ctx, func(s *clusterstatus.Status) bool { return !s.Nodes[n.ID-1].Active() && s.OfflineBuckets == 0 })
	require.NoError(t, err)
	require.NoError(t, c.Start(ctx, n))
}
