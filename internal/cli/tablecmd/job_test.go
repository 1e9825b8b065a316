package tablecmd

import (
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestEveryWaitOutlivesAnUnavailableServerButNotARefusal(t *testing.T) {
	down := status.Error(codes.Unavailable, "the server is shutting down")
	for name, test := range map[string]struct {
		command func() *cobra.Command
		line    string
		before  []any
		last    string
	}{
		"ingestion": {NewIngest, "describe j --wait", []any{`{"state":"running"}`, down}, `{"partitions":[{"offset":1,"end":1}]}`},
		"replay":    {NewIngest, "replay j", []any{"{}", `{"replay":{"running":true}}`, down}, `{"replay":{"moved":1}}`},
		"capture":   {NewCapture, "describe j --wait", []any{down, `{"requested":1}`, "{}", down}, `{"synced":1,"captured":[{"state":"following"}]}`},
		"view":      {NewView, "describe j --wait", []any{down, down}, `{"state":"running"}`},
	} {
		result := runCommand(t, test.command(), test.line, append(test.before, test.last)...)
		require.NoError(t, result.err, name)
		require.Len(t, result.requests, len(test.before)+1, name)

		result = runCommand(t, test.command(), test.line, append(test.before, status.Error(codes.NotFound, "deleted meanwhile"))...)
		require.EqualError(t, result.err, "deleted meanwhile", name)
	}
}

func TestACaptureWhoseSlotIsLeftIsReportedAsDeletedAndFails(t *testing.T) {
	result := runCommand(t, NewCapture(), "delete a b", `{"left":[{"text":"no answer"}]}`, "{}")
	require.EqualError(t, result.err, "the slot of capture a was not dropped")
	require.Equal(t, "problem: no answer deleted a deleted b", result.output)
}
