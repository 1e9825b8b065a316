package command

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/cli/inspect"
)

// TestTheSummaryOfACheckIsInTheJSONToo has a partition whose last batch is torn.
func TestTheSummaryOfACheckIsInTheJSONToo(t *testing.T) {
	dataDir := storedLines(t, "zero", "one", "two")
	for _, name := range []string{".kafka_cleanshutdown", "recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		require.NoError(t, os.Remove(filepath.Join(dataDir, name)))
	}
	segment := filepath.Join(dataDir, "t-0", "00000000000000000000.log")
	data := onDisk(t, segment)
	require.NoError(t, os.Truncate(segment, int64(len(data)-1)))

	got := tidemark(t, "", "log", "check", dataDir, "-o", "json")
	require.Equal(t, ExitFailed, got.Code)
	var out inspect.CheckOutput
	require.NoError(t, json.Unmarshal([]byte(got.Out), &out))
	require.Positive(t, out.Summary.Bytes)
	require.Contains(t, out.Summary.Next, "the next start of the server repairs that")
	require.Contains(t, got.Err, "1 of 1 partition not sound; "+out.Summary.Next)
	out.Summary.Bytes, out.Summary.Next = 0, ""
	require.Equal(t, inspect.CheckSummary{Partitions: 1, Segments: 1, Batches: 2, Records: 2, Unsound: 1, Repairs: 1}, out.Summary)
}
