package placement_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/placement/isr"
)

const maxLag = 10 * time.Second

var (
	elected  = time.Unix(1000, 0)
	replicas = []int32{1, 2, 3}
)

// leader returns the tracker of node 1, elected at offset 100.
func leader(inSync, eligible []int32) *isr.Tracker {
	t := isr.New(1, 100, elected)
	t.Update(1, replicas, inSync, eligible)
	return t
}

func fetch(node int32, offset int64) isr.Fetch {
	return isr.Fetch{Node: node, BrokerEpoch: 5, Offset: offset}
}

// review sees every node active, and in the process that was verified.
func review(since time.Duration) isr.Review {
	return isr.Review{Version: 1, Verified: 5, Now: elected.Add(since), MaxLag: maxLag, Broker: func(int32) (uint64, bool) { return 5, true }}
}

func TestOnlyWhatEveryReplicaInSyncHasIsCommitted(t *testing.T) {
	tracker := leader(replicas, nil)
	tracker.Fetched(fetch(2, 120), 130, elected)
	require.EqualValues(t, -1, tracker.Committed(130), "node 3 has not fetched")
	tracker.Fetched(fetch(3, 110), 130, elected)
	require.EqualValues(t, 110, tracker.Committed(130))
	require.EqualValues(t, 105, tracker.Committed(105), "the leader's own sync is behind")
	tracker.Update(2, replicas, []int32{1, 2}, nil)
	require.EqualValues(t, 120, tracker.Committed(130))
	tracker.Update(1, replicas, []int32{1}, nil)
	require.EqualValues(t, 120, tracker.Committed(130), "an older assignment is ignored")
}

func TestEligibleReplicasStopCommitsAtTheStartOfTheEpoch(t *testing.T) {
	tracker := leader([]int32{1}, []int32{2})
	require.EqualValues(t, 100, tracker.Committed(130))
	require.False(t, tracker.Enough(1))
	tracker.Update(2, replicas, []int32{1}, nil)
	require.EqualValues(t, 130, tracker.Committed(130))
	require.True(t, tracker.Enough(1))
}

func TestTheMinimumInSyncIsCappedAtTheReplicas(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	require.False(t, tracker.Enough(5))
	tracker.Update(2, []int32{1, 2}, []int32{1, 2}, nil)
	require.True(t, tracker.Enough(5))
}

func TestFetchesOfStrangersAndReplacedProcessesDoNotCount(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	require.False(t, tracker.Fetched(fetch(9, 130), 130, elected))
	require.True(t, tracker.Fetched(fetch(2, 110), 130, elected))
	require.False(t, tracker.Fetched(isr.Fetch{Node: 2, BrokerEpoch: 4, Offset: 130}, 130, elected))
	require.EqualValues(t, 110, tracker.Committed(130))
}

func TestAFollowerLeavesOnlyWhenItLacksOldRecords(t *testing.T) {
	tracker := leader(replicas, nil)
	tracker.Fetched(fetch(2, 130), 130, elected)
	tracker.Fetched(fetch(3, 110), 130, elected)
	require.Nil(t, tracker.Propose(review(maxLag), 110, 130))
	require.Equal(t, []int32{1, 2}, tracker.Propose(review(maxLag+1), 110, 130), "node 2 is silent, but has everything")
}

func TestAFollowerThatIsOneFetchBehindSteadyWritesStays(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	for second := range int64(30) {
		since := time.Duration(second) * time.Second
		tracker.Fetched(fetch(2, 100+second), 101+second, elected.Add(since))
		require.Nil(t, tracker.Propose(review(since), 100+second, 101+second))
	}
}

func TestAProposedFollowerHoldsBackCommitsUntilTheAssignmentChanges(t *testing.T) {
	tracker := leader([]int32{1}, nil)
	require.False(t, tracker.CanJoin(fetch(2, 99), 90), "the previous leader may have committed up to 100")
	require.False(t, tracker.CanJoin(fetch(2, 119), 120))
	require.True(t, tracker.CanJoin(fetch(2, 120), 120))
	tracker.Fetched(fetch(2, 120), 120, elected)
	require.Equal(t, []int32{1, 2}, tracker.Propose(review(0), 120, 120))
	require.EqualValues(t, 120, tracker.Committed(130))
	require.Equal(t, []int32{1}, tracker.Propose(review(2*maxLag), 120, 130), "a new version must void the first proposal")
	tracker.Update(2, replicas, []int32{1}, nil)
	require.EqualValues(t, 130, tracker.Committed(130))
	require.Nil(t, tracker.Propose(review(0), 120, 120), "the review is of an older version")
}

func TestARestartedOrFencedFollowerIsNotTrusted(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	tracker.Fetched(fetch(2, 130), 130, elected)
	r := review(0)
	r.Broker = func(int32) (uint64, bool) { return 5, false }
	require.Equal(t, []int32{1}, tracker.Propose(r, 130, 130))
	r.Broker = func(int32) (uint64, bool) { return 8, true }
	require.Equal(t, []int32{1}, tracker.Propose(r, 130, 130))
	tracker.Fetched(isr.Fetch{Node: 2, BrokerEpoch: 8, Offset: 130}, 130, elected)
	require.Equal(t, []int32{1, 2}, tracker.Propose(r, 130, 130), "the same set is stored again, as verified")
}

func TestTheLogStartIsTheLowestInSync(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	tracker.Fetched(isr.Fetch{Node: 2, Offset: 100, LogStart: 40}, 100, elected)
	tracker.Fetched(isr.Fetch{Node: 3, Offset: 100, LogStart: 10}, 100, elected)
	require.EqualValues(t, 40, tracker.LogStart(50))
}
