package cluster

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// VIEW_STEPS sets the number of steps. Every second one kills a node, and the first five make each change of a trimmed log.
func TestGeneratedViewsEqualTheirQueriesThroughKills(t *testing.T) {
	args := []string{"--store", "file://" + t.TempDir(), "--store.shared", "--sql-python", install.Path("venv", "bin", "python")}
	f := prepare(t, Options{Args: append(args, quickTimeouts...)}).startAll()
	f.ctx = t.Context() // SQL workers have a low priority, so on a busy machine the script outlasts the usual deadline
	steps := cmp.Or(os.Getenv("VIEW_STEPS"), "6")
	seed := fmt.Sprint(sweep.Seed(t))
	var stderr bytes.Buffer
	script := install.Python("views/model.py", seed, steps, strings.Join(f.Addrs(), ","), f.Nodes[0].FlightAddr(), f.Nodes[1].FlightAddr(), f.Nodes[2].FlightAddr())
	script.Env = append(script.Environ(), "PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1")
	script.Stderr = &stderr
	answers, err := script.StdinPipe()
	f.must(err)
	requests, err := script.StdoutPipe()
	f.must(err)
	f.must(script.Start())
	defer func() { _ = script.Process.Kill() }()
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		var victim int
		_, err := fmt.Sscanf(lines.Text(), "kill %d", &victim)
		f.must(err)
		f.must(f.Nodes[victim].Kill())
		_, _ = fmt.Fprintln(answers, "killed") // Wait has the reason of a failure
		f.awaitFailover(f.Nodes[victim])
		f.must(f.Start(t.Context(), f.Nodes[victim]))
		f.must(f.AwaitHealthy(t.Context()))
	}
	require.NoError(t, script.Wait(), "seed %s\n%s", seed, &stderr)
}
