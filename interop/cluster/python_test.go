package cluster

import (
	"bufio"
	"bytes"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestThePythonPackageWritesAndFollowsThroughTheLossOfItsNode(t *testing.T) {
	f := prepare(t, Options{Args: append([]string{"--store", "file://" + t.TempDir(), "--store.shared"}, quickTimeouts...)}).startAll()
	var stderr bytes.Buffer
	script := install.Python("tables/python_failover.py", f.Nodes[0].FlightAddr())
	script.Env = append(script.Environ(), "PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1")
	script.Stderr = &stderr
	answers, err := script.StdinPipe()
	f.must(err)
	requests, err := script.StdoutPipe()
	f.must(err)
	f.must(script.Start())
	defer func() { _ = script.Process.Kill() }()
	if bufio.NewScanner(requests).Scan() {
		f.must(f.Nodes[0].Kill())
		_, _ = fmt.Fprintln(answers, "killed") // Wait has the reason of a failure
	}
	require.NoError(t, script.Wait(), &stderr)
}
