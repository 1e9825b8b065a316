package cluster

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// CI runs the suite against one node, in package clients.
func TestFranzGosSuiteWithThreeReplicas(t *testing.T) {
	// The consumers of TestShareGroupETL can release one record more than five times, and it expects them all.
	f := prepare(t, Options{Args: []string{"--broker.session.timeout.ms=20s", "--group.share.delivery.count.limit=25"}}).startAll()
	suite := func(args ...string) *exec.Cmd {
		command := exec.CommandContext(f.ctx, "go", "test", "github.com/twmb/franz-go/pkg/kgo", "-v", "-timeout=9m", "-count=1", "-parallel=16")
		command.Args = append(command.Args, args...)
		command.Env = append(os.Environ(), "KGO_SEEDS="+strings.Join(f.Addrs(), ","), "KGO_TEST_RF=3", "KGO_LOG_LEVEL=none", "KGO_TEST_RECORDS=5000")
		return command
	}
	const regex = "Test848RegexBrokerResolves"
	out := f.output(suite("-skip", regex))
	require.Contains(t, out, "--- PASS: TestTxnEtl")
	require.Contains(t, out, "--- PASS: TestShareGroupETL")

	// This test stops reading at any two of its three topics, so with several leaders it depends on which answers last.
	for attempt := 1; ; attempt++ {
		out, _ := suite("-run", regex).CombinedOutput()
		if strings.Contains(string(out), "--- PASS: "+regex) {
			return
		}
		require.Equal(t, 1, strings.Count(string(out), "did not consume from"), "%s", out)
		require.Less(t, attempt, 30, "%s", out)
	}
}
