package flights

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheTutorialEndsWithAChartOfAllItsRecords(t *testing.T) {
	w := newWorkspace(t)
	w.python("recipes", filepath.Join(install.Root(), "docs", "first-steps", "tutorial.md"))
	require.FileExists(t, filepath.Join(w.dir, "delays.png"))
	rows := w.run(exec.Command(binary, "read", "departures", "--format=jsonl", "--columns=flight"))
	require.Equal(t, 20_000, strings.Count(string(rows), "\n"))
}
