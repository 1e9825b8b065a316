package clustercmd

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/clusterstatus"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
)

func TestWaitEndsOnceEveryNodeThatIsNotDrainedRuns(t *testing.T) {
	status := nodes("active", "stopped")
	_, err := run(t, status, "wait --timeout 100ms")
	require.ErrorContains(t, err, "stopped waiting")
	status.Nodes[1].Drained = true
	out, err := run(t, status, "wait")
	require.NoError(t, err)
	require.Equal(t, "healthy\n", out)
	_, err = run(t, nil, "wait")
	require.ErrorIs(t, err, errNoCluster)
}

func TestFailingMaintenanceIsNotCalledHealthyAndHoldsUpNoRestart(t *testing.T) {
	compaction := jobapi.Job{Kind: "compaction", Name: "prices", Node: 1, State: jobapi.Failing}
	for _, command := range []string{"", "wait"} {
		out, err := run(t, nodes("active", "active"), command, compaction)
		require.NoError(t, err)
		require.Contains(t, out, "failing")
		require.NotContains(t, out, "healthy")
	}
}

func TestWaitFailsAtOnceIfItsSettingsCannotBeRead(t *testing.T) {
	_, err := run(t, nodes("active"), "wait --timeout 5s --command-config "+filepath.Join(t.TempDir(), "missing"))
	require.ErrorContains(t, err, "missing")
	require.NotContains(t, err.Error(), "stopped waiting")
}

func TestWaitNamesWhatIsMissing(t *testing.T) {
	with := func(second clusterstatus.Voter) *clusterstatus.Quorum {
		return &clusterstatus.Quorum{Voters: []clusterstatus.Voter{{Node: 0, State: clusterstatus.Leader}, second}}
	}
	both := nodes("active", "active")
	follower := clusterstatus.Voter{Node: 1, State: clusterstatus.Follower}
	require.NoError(t, findMissing(both, with(follower)))
	require.EqualError(t, findMissing(nodes("active", "fenced"), nil), "node 1 is fenced")
	require.EqualError(t, findMissing(&clusterstatus.Status{Offline: 1}, nil), "1 partition offline")
	require.EqualError(t, findMissing(nodes("active"), with(follower)), "node 1 has not joined yet")
	require.EqualError(t, findMissing(both, with(clusterstatus.Voter{Node: 1, State: clusterstatus.Learner})), "voter 1 of etcd: learner")
	follower.Alarms = []string{"NOSPACE"}
	require.EqualError(t, findMissing(both, with(follower)), "voter 1 of etcd: NOSPACE")
}
