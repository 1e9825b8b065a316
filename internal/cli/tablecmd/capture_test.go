package tablecmd

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestIncompleteCommandsSayWhatIsMissing(t *testing.T) {
	for args, want := range map[string]string{
		"create shop --tables t":                           "--from",
		"create shop --from u":                             "--tables",
		"create shop --from u --tables t --dry-run --wait": "does not go with",
		"alter shop":                                       "name what to change",
	} {
		c := NewCapture()
		c.SetArgs(strings.Fields(args))
		c.SetOut(io.Discard)
		c.SetErr(io.Discard)
		require.ErrorContains(t, c.Execute(), want)
	}
}

func TestAPasswordLosesOnlyItsLineBreak(t *testing.T) {
	c := NewCapture()
	c.SetIn(strings.NewReader(" secret \r\n"))
	s := captureSettings{passwordFile: "-"}
	require.NoError(t, s.readFiles(c))
	require.Equal(t, " secret ", s.body.Password)
}

func TestProgressNamesTheTableThatIsBeingRead(t *testing.T) {
	line := progressLine(&protocol.Capture{Captured: []protocol.CapturedTable{
		{Name: "shop.done", State: protocol.TableFollowing},
		{Name: "shop.later", State: protocol.TableCopying},
		{Name: "shop.orders", State: protocol.TableCopying, ReadRows: 10, EstimatedRows: 90},
	}})
	require.Equal(t, "2 tables left; shop.orders: 10 of about 90 rows read", line)
}

func TestNamesFromTheSourceCannotControlTheTerminal(t *testing.T) {
	var out strings.Builder
	printProblems(&out, []protocol.CaptureProblem{{Text: "public.\x1b[2J has no key", SQL: "ALTER TABLE \"\x1b[2J\""}})
	require.NotContains(t, out.String(), "\x1b")
}

func TestWaitingForACaptureFailsIfItFollowsNoTableOrOneIsKnownToDiffer(t *testing.T) {
	check := func(tables ...protocol.CapturedTable) error {
		return checkCaptured(&protocol.Capture{Captured: tables})
	}
	removed := protocol.CapturedTable{State: protocol.TableRemoved}
	verified := func(v protocol.Verification) protocol.CapturedTable {
		return protocol.CapturedTable{Name: "shop.orders", State: protocol.TableFollowing, Verification: &v}
	}
	require.ErrorContains(t, check(), "follows no table")
	require.ErrorContains(t, check(removed), "follows no table")
	require.NoError(t, check(removed, verified(protocol.Verification{Done: true, Differing: 2, Repair: true})))
	require.ErrorContains(t, check(verified(protocol.Verification{Done: true, Differing: 2})), "shop.orders")
}
