package capture

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cluster/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	install server.Install
	binary  string
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tidemark-capture-")
	defer func() { _ = os.RemoveAll(dir) }()
	if err == nil {
		install, err = server.Installed()
	}
	if err == nil {
		binary, err = server.BuildTidemark(install, dir)
	}
	if err != nil {
		panic(err)
	}
	m.Run()
}

// python returns a command that runs a script. postgres names an installation of setup.sh, or is empty for Debian's.
func python(postgres, script string, args ...string) *exec.Cmd {
	c := install.LakePython(script, args...)
	if postgres != "" {
		postgres = install.Path(postgres)
	}
	c.Env = append(c.Environ(), "TIDEMARK="+binary, "POSTGRESQL="+postgres, "PYTHONDONTWRITEBYTECODE=1", "INTEROP_CACHE="+install.Path(),
		"PYTHONPATH="+filepath.Join(install.Root(), "python", "src"))
	return c
}

func run(t testing.TB, c *exec.Cmd) string {
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// The checks of each change run this one scene.
func TestATableIsCopiedAndThenFollowsItsSource(t *testing.T) {
	t.Parallel()
	run(t, python("", "capture_scenes.py", "Rows.test_large_values_survive_updates_of_their_neighbours_and_keys"))
}

func TestTablesEqualTheirSourceAfterEachChangeOfRowsColumnsAndPartitions(t *testing.T) {
	t.Parallel()
	runScenes(t, "")
}

func runScenes(t *testing.T, postgres string) {
	const parts = 3
	for part := range parts {
		t.Run(fmt.Sprint(part), func(t *testing.T) {
			t.Parallel()
			scenes := python(postgres, "capture_scenes.py")
			scenes.Env = append(scenes.Env, fmt.Sprintf("CAPTURE_PART=%d/%d", part, parts))
			run(t, scenes)
		})
	}
}

func TestTablesEqualTheirSourceAfterKillsRestoresAndFailovers(t *testing.T) {
	t.Parallel()
	run(t, python("", "capture_faults.py", "Kills", "Slots", "Histories"))
}

func TestThePostgreSQLListenerSendsWhatARealPostgreSQLSends(t *testing.T) {
	t.Parallel()
	run(t, python("", "postgres_beside.py"))
}

func TestSQLOfPostgreSQLsClientsMeansWhatItDoesInARealPostgreSQL(t *testing.T) {
	t.Parallel()
	run(t, python("", "postgres_dialect.py"))
}

func TestGeneratedQueriesAnswerAsARealPostgreSQLDoesOrWarn(t *testing.T) {
	t.Parallel()
	run(t, python("", "postgres_generated.py"))
}

func TestSQLSeesWholeTransactionsOfTheSource(t *testing.T) {
	t.Parallel()
	run(t, python("", "capture_transactions.py"))
}

func TestTheCommandsCheckVerifyAndCleanUp(t *testing.T) {
	t.Parallel()
	run(t, python("", "capture_commands.py"))
}

func TestThreeNodesFollowRandomWritesAndMigrationsThroughKills(t *testing.T) {
	t.Parallel()
	runRandom(t, "", fmt.Sprint(sweep.Seed(t)), "2")
}

func runRandom(t *testing.T, postgres, seed, rounds string) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	files := t.TempDir() // the script searches all of them
	store := filepath.Join(files, "store")
	require.NoError(t, os.Mkdir(store, 0o700))
	c, err := cluster.New(ctx, cluster.Options{
		Install: install, Binary: binary, Dir: files,
		Args: []string{"--store", "file://" + store, "--store.shared", "--wal.batch_interval=20ms", "--broker.session.timeout.ms=2s"},
	})
	t.Cleanup(c.Close) // also after an error
	require.NoError(t, err)
	require.NoError(t, c.Start(ctx, c.Nodes...))
	var flights []string
	for _, n := range c.Nodes {
		flights = append(flights, n.FlightAddr())
	}
	script := python(postgres, "capture_random.py", seed, rounds, strings.Join(flights, ","), "http://"+c.Nodes[0].HTTPAddr()+"/iceberg", files)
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
