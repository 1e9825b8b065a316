package clustercmd

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

func TestProgressIsCompleteOnlyWithoutLag(t *testing.T) {
	almost := mirrorapi.Progress{Copied: 1e9, Lag: 1}
	require.Equal(t, "99%", percentText(almost))
	require.Equal(t, "unknown", timeLeft(almost))
	require.Equal(t, "11s", timeLeft(mirrorapi.Progress{Lag: 100, CatchUpRate: 10}))
	require.Equal(t, "-", lagText(mirrorapi.Progress{}, mirrorapi.Topic{Partitions: []mirrorapi.Partition{{SourceEnd: -1}}}))
	for state, want := range map[string]string{mirrorapi.Mirroring: "0", mirrorapi.Starting: "-", mirrorapi.Failing: "-"} {
		require.Equal(t, want, lagText(mirrorapi.Progress{}, mirrorapi.Topic{Partitions: []mirrorapi.Partition{{State: state, SourceEnd: 5}}}), state)
	}
}

func TestPartitionsWithTheSameReasonShareALine(t *testing.T) {
	topic := mirrorapi.Topic{Name: "t", Partitions: []mirrorapi.Partition{{Reason: "down"}, {Index: 1}, {Index: 2, Reason: "down"}, {Index: 3, Reason: "full"}}}
	require.Equal(t, []string{"t-0 and 1 more: down", "t-3: full"}, reasons(topic))
}

func TestDifferencesFailAndCannotControlTheTerminal(t *testing.T) {
	var out strings.Builder
	require.Error(t, printDifferences(&out, []string{"group \x1b[2J"}))
	require.NotContains(t, out.String(), "\x1b")
	require.NoError(t, printDifferences(&out, nil))
}
