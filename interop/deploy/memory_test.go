//go:build peers

package deploy

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// children returns the processes that a process has started.
func children(parent int) (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/status") // the pattern is valid
	for _, name := range files {
		if status, _ := os.ReadFile(name); strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", parent)) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(name)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// unreclaimableBytes sums the memory of processes that the kernel could not free for a container at its limit.
func unreclaimableBytes(pids []int) (total int64) {
	for _, pid := range pids {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // it may have ended
		_, rest, _ := strings.Cut(string(status), "RssAnon:")
		var kib int64
		_, _ = fmt.Sscan(rest, &kib)
		total += kib << 10
	}
	return total
}

// The limit is only a file that the server reads, so the test measures what the kernel would have enforced.
func TestTheServerAndDuckDBStayWithinOneLimitAndAWorkersDeathEndsOnlyItsStatement(t *testing.T) {
	const limit = 2400 << 20 // enough for four workers
	// The server looks in the folder of its own control group, of version 1 or 2.
	const limited = `set -e
		mount -t tmpfs none /sys/fs/cgroup
		for group in $(cut -d: -f3 /proc/self/cgroup); do
			v1=/sys/fs/cgroup/memory$group v2=/sys/fs/cgroup$group
			mkdir -p "$v1" "$v2"
			echo "$0" | tee "$v1/memory.limit_in_bytes" >"$v2/memory.max"
			echo "hierarchical_memory_limit $0" >"$v1/memory.stat"
		done
		exec "$@"`
	serve := []string{binary, "serve", "--data-dir", t.TempDir(), "--sql", "--sql-python", install.Path("venv", "bin", "python")}
	process := launch(t, "unshare", append([]string{"--mount", "sh", "-c", limited, fmt.Sprint(limit)}, serve...)...)
	await(t, 2*time.Minute, func() error {
		require.NoError(t, process.Alive())
		return answersOK(http.DefaultClient, "http://127.0.0.1:9180/readyz")
	})
	pid := processOf(t, serve)
	feed(t, `{"n": 41}`+"\n", binary, "write", "t", "--create")

	var statements sync.WaitGroup
	for range 4 { // each may take almost half of the limit
		statements.Go(func() {
			_, err := try(t.Context(), "", binary, "sql", "select len(list(repeat('x', 1000) || i)) from range(100000000) r(i)")
			assert.ErrorContains(t, err, "container's limit")
			t.Log(err)
		})
	}
	finished := make(chan struct{})
	go func() {
		statements.Wait()
		close(finished)
	}()
	var peak int64
	for measuring := true; measuring; {
		select {
		case <-finished:
			measuring = false
		case <-time.After(10 * time.Millisecond):
			peak = max(peak, unreclaimableBytes(append(children(pid), pid)))
		}
	}
	t.Logf("the peak was %d of %d MiB", peak>>20, limit>>20)
	require.Greater(t, peak, int64(limit/4), "the statements did take memory")
	require.Less(t, peak, int64(limit))

	failed := make(chan error, 1)
	go func() {
		_, err := try(t.Context(), "", binary, "sql", "select sum(hash(i)) from range(1000000000000) r(i)")
		failed <- err
	}()
	await(t, 2*time.Minute, func() error {
		if metrics := run(t, "curl", "--silent", "http://127.0.0.1:9180/metrics"); !strings.Contains(metrics, "\ntidemark_sql_busy_workers 1\n") || len(children(pid)) == 0 {
			return fmt.Errorf("no worker is busy: %s", process.Output())
		}
		return nil
	})
	await(t, 2*time.Minute, func() error {
		for _, worker := range children(pid) {
			_ = syscall.Kill(worker, syscall.SIGKILL) // as the kernel does; it may have ended already
		}
		if len(failed) == 0 {
			return fmt.Errorf("the statement goes on: %s", process.Output())
		}
		return nil
	})
	require.ErrorContains(t, <-failed, "worker")
	require.Contains(t, run(t, binary, "sql", "select max(n) + 1 from t"), "42")
	require.NoError(t, process.Alive())
}
