package placement_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
)

const maxLag = 10 * time.Second

var (
	elected  = time.Unix(1000, 0)
	replicas = []int32{1, 2, 3}
)

// leader returns the tracker of node 1, elected at offset 100.
func leader(inSync, eligible []int32) *isr.Tracker {
	t := isr.New(1, 100, elected)
	t.Update(isr.Assignment{Version: 1, Replicas: replicas, InSync: inSync, Eligible: eligible})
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
	require.EqualValues(t, -1, tracker.Committed(130, 1), "node 3 has not fetched")
	tracker.Fetched(fetch(3, 110), 130, elected)
	require.EqualValues(t, 110, tracker.Committed(130, 1))
	require.EqualValues(t, 105, tracker.Committed(105, 1), "the leader's own sync is behind")
	tracker.Update(isr.Assignment{Version: 2, Replicas: replicas, InSync: []int32{1, 2}})
	require.EqualValues(t, 120, tracker.Committed(130, 1))
	tracker.Update(isr.Assignment{Version: 1, Replicas: replicas, InSync: []int32{1}})
	require.EqualValues(t, 120, tracker.Committed(130, 1), "an older assignment is ignored")
}

func TestALeaderCommitsNothingThatAnEligibleReplicaMayLack(t *testing.T) {
	tracker := leader([]int32{1}, []int32{2})
	require.False(t, tracker.Enough(1))
	require.EqualValues(t, -1, tracker.Committed(130, 1))
	require.False(t, tracker.ShouldStore(1, 80), "the previous leader may have committed more")
	tracker.Fetched(fetch(2, 90), 130, elected)
	require.EqualValues(t, 90, tracker.Committed(130, 1))
	tracker.Fetched(fetch(2, 130), 130, elected)
	require.EqualValues(t, 100, tracker.Committed(130, 1), "records of this epoch wait for the in-sync set")
	require.True(t, tracker.ShouldStore(1, 100))
	require.False(t, tracker.ShouldStore(2, 100), "the leader has not seen that version")

	tracker.Update(isr.Assignment{Version: 2, Replicas: replicas, InSync: []int32{1}})
	require.EqualValues(t, 130, tracker.Committed(130, 1))
	require.True(t, tracker.Enough(1))
	require.False(t, tracker.ShouldStore(2, 130))
}

func TestALoneLeaderContinuesAtTheStoredWatermark(t *testing.T) {
	tracker := isr.New(1, 100, elected)
	tracker.Update(isr.Assignment{Version: 1, Replicas: replicas, InSync: []int32{1}, Eligible: []int32{2}, Watermark: new(int64(80))})
	require.EqualValues(t, 80, tracker.Committed(100, 2))
	require.True(t, tracker.IsCurrent(80))
	require.False(t, tracker.IsCurrent(79))
	tracker.Fetched(fetch(2, 100), 100, elected)
	require.EqualValues(t, 80, tracker.Committed(100, 2), "the next leader would go back to the stored one")
}

func TestTooFewReplicasCommitNothingNewAlthoughNoneIsEligible(t *testing.T) {
	tracker := leader([]int32{1}, nil)
	require.EqualValues(t, 100, tracker.Committed(130, 2))
}

func TestAFollowerJoinsOnlyOnceItHasDeletedWhatTheLeaderHas(t *testing.T) {
	tracker := leader([]int32{1}, nil)
	log := isr.Log{Start: 50, HighWatermark: 100, End: 100}
	behind := fetch(2, 100)
	tracker.Fetched(behind, 100, elected)
	require.False(t, tracker.CanJoin(behind, log))
	require.Nil(t, tracker.Propose(review(0), log))
	behind.LogStart = 50
	tracker.Fetched(behind, 100, elected)
	require.Equal(t, []int32{1, 2}, tracker.Propose(review(0), log))
}

func TestOnlyAFollowerThatMakesProgressCountsAsCopying(t *testing.T) {
	tracker := leader([]int32{1}, nil)
	require.False(t, tracker.IsBeingCopied(100, elected))
	tracker.Fetched(fetch(2, 10), 100, elected)
	require.True(t, tracker.IsBeingCopied(100, elected))
	require.False(t, tracker.IsBeingCopied(100, elected.Add(time.Minute)), "it has stopped fetching")
	later := elected.Add(time.Hour)
	tracker.Fetched(fetch(2, 10), 100, later)
	require.False(t, tracker.IsBeingCopied(100, later), "its disk may be full")
	tracker.Fetched(fetch(2, 100), 100, later)
	require.False(t, tracker.IsBeingCopied(100, later), "it has finished")
}

func TestTheMinimumInSyncIsCappedAtTheReplicas(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	require.False(t, tracker.Enough(5))
	tracker.Update(isr.Assignment{Version: 2, Replicas: []int32{1, 2}, InSync: []int32{1, 2}})
	require.True(t, tracker.Enough(5))
}

func TestFetchesOfStrangersAndReplacedProcessesDoNotCount(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	require.False(t, tracker.Fetched(fetch(9, 130), 130, elected))
	require.True(t, tracker.Fetched(fetch(2, 110), 130, elected))
	require.False(t, tracker.Fetched(isr.Fetch{Node: 2, BrokerEpoch: 4, Offset: 130}, 130, elected))
	require.EqualValues(t, 110, tracker.Committed(130, 1))
}

func TestAFollowerLeavesOnlyWhenItLacksOldRecords(t *testing.T) {
	tracker := leader(replicas, nil)
	tracker.Fetched(fetch(2, 130), 130, elected)
	tracker.Fetched(fetch(3, 110), 130, elected)
	require.Nil(t, tracker.Propose(review(maxLag), isr.Log{HighWatermark: 110, End: 130}))
	require.Equal(t, []int32{1, 2}, tracker.Propose(review(maxLag+1), isr.Log{HighWatermark: 110, End: 130}), "node 2 is silent, but has everything")
}

func TestAFollowerThatIsOneFetchBehindSteadyWritesStays(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	for second := range int64(30) {
		since := time.Duration(second) * time.Second
		tracker.Fetched(fetch(2, 100+second), 101+second, elected.Add(since))
		require.Nil(t, tracker.Propose(review(since), isr.Log{HighWatermark: 100 + second, End: 101 + second}))
	}
}

func TestAProposedFollowerHoldsBackCommitsUntilTheAssignmentChanges(t *testing.T) {
	tracker := leader([]int32{1}, nil)
	require.False(t, tracker.CanJoin(fetch(2, 99), isr.Log{HighWatermark: 90}), "the previous leader may have committed up to 100")
	require.False(t, tracker.CanJoin(fetch(2, 119), isr.Log{HighWatermark: 120}))
	require.True(t, tracker.CanJoin(fetch(2, 120), isr.Log{HighWatermark: 120}))
	tracker.Fetched(fetch(2, 120), 120, elected)
	require.Equal(t, []int32{1, 2}, tracker.Propose(review(0), isr.Log{HighWatermark: 120, End: 120}))
	require.EqualValues(t, 120, tracker.Committed(130, 1))
	require.Equal(t, []int32{1}, tracker.Propose(review(2*maxLag), isr.Log{HighWatermark: 120, End: 130}), "a new version must void the first proposal")
	tracker.Update(isr.Assignment{Version: 2, Replicas: replicas, InSync: []int32{1}})
	require.EqualValues(t, 130, tracker.Committed(130, 1))
	require.Nil(t, tracker.Propose(review(0), isr.Log{HighWatermark: 120, End: 120}), "the review is of an older version")
}

func TestARestartedOrFencedFollowerIsNotTrusted(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	tracker.Fetched(fetch(2, 130), 130, elected)
	r := review(0)
	r.Broker = func(int32) (uint64, bool) { return 5, false }
	require.Equal(t, []int32{1}, tracker.Propose(r, isr.Log{HighWatermark: 130, End: 130}))
	r.Broker = func(int32) (uint64, bool) { return 8, true }
	require.Equal(t, []int32{1}, tracker.Propose(r, isr.Log{HighWatermark: 130, End: 130}))
	tracker.Fetched(isr.Fetch{Node: 2, BrokerEpoch: 8, Offset: 130}, 130, elected)
	require.Equal(t, []int32{1, 2}, tracker.Propose(r, isr.Log{HighWatermark: 130, End: 130}), "the same set is stored again, as verified")
}

func TestTheLogStartIsTheLowestInSync(t *testing.T) {
	tracker := leader([]int32{1, 2}, nil)
	tracker.Fetched(isr.Fetch{Node: 2, Offset: 100, LogStart: 40}, 100, elected)
	tracker.Fetched(isr.Fetch{Node: 3, Offset: 100, LogStart: 10}, 100, elected)
	require.EqualValues(t, 40, tracker.LogStart(50))
}
