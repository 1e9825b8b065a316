package cluster

import (
	"bufio"
	"bytes"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestThePythonPackageLeavesANodeThatHangs(t *testing.T) {
	f := prepare(t, Options{Args: []string{"--store", "file://" + t.TempDir(), "--store.shared"}}).startAll()
	var stderr bytes.Buffer
	script := install.Python("tables/python_failover.py", f.Nodes[0].FlightAddr())
	script.Env = append(script.Environ(), "PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1")
	script.Stderr = &stderr
	answers, err := script.StdinPipe()
	f.must(err)
	requests, err := script.StdoutPipe()
	f.must(err)
	f.must(script.Start())
	kill := func() { _ = script.Process.Kill() }
	defer kill()
	if bufio.NewScanner(requests).Scan() {
		f.must(syscall.Kill(f.Nodes[0].PID(), syscall.SIGSTOP))
		defer time.AfterFunc(35*time.Second, kill).Stop() // before the pings of a lone server's client would end its calls
		_, _ = fmt.Fprintln(answers, "killed")            // Wait has the reason of a failure
	}
	require.NoError(t, script.Wait(), &stderr)
}
