package house

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheOutputOfChecksEndsWithWhatFailed(t *testing.T) {
	const steps = `
		step "two words" sh -c 'echo "--- FAIL: TestX"; echo the reason >&2; yes "ok  passed" | head -n 100; exit 3' &
		wait
		step later echo went on
		stop_if_failed
		echo not reached`
	output, err := exec.Command("bash", "-euo", "pipefail", "-c", readFile(t, "scripts/steps.sh")+steps).CombinedOutput()
	require.Error(t, err)

	before, end, _ := strings.Cut(string(output), "== FAILED: two words. Its last lines:\n")
	require.Equal(t, "--- FAIL: TestX\nthe reason\n--- FAIL: TestX\n", end)
	require.Contains(t, before, "went on")
	require.NotContains(t, before, "not reached")
}

func TestAFailedAssertionIsRepeatedAfterLongLogs(t *testing.T) {
	const steps = `
		step tests sh -c 'echo "Error Trace: x_test.go:1"; echo "Error: the reason"; yes "a line of a server" | head -n 100; exit 1'
		stop_if_failed`
	output, err := exec.Command("bash", "-euo", "pipefail", "-c", readFile(t, "scripts/steps.sh")+steps).CombinedOutput()
	require.Error(t, err)

	_, end, _ := strings.Cut(string(output), "== FAILED: tests. Its last lines:\n")
	require.Contains(t, end, "Error: the reason")
}
