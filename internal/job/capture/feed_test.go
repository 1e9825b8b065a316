package capture

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestAFailureThatNeedsNoPersonWarnsOfTheTablesAge(t *testing.T) {
	committed := time.Date(2027, 1, 8, 10, 0, 0, 0, time.UTC)
	c := &protocol.Capture{State: protocol.CaptureFailing, CommittedMs: committed.UnixMilli()}
	table := protocol.CapturedTable{Name: "shop.t", State: protocol.TableFollowing}
	for age, want := range map[time.Duration]string{time.Second: "less than a minute", 10 * time.Minute: "10m", 26*time.Hour + 30*time.Second: "26h0m"} {
		problems := problemsOf(c, table, false, committed.Add(age))
		require.Len(t, problems, 1)
		require.Contains(t, problems[0].Message, "up to 2027-01-08T10:00:00Z, "+want+" ago")
		require.Empty(t, problems[0].Pause, "reads go on")
	}
}
