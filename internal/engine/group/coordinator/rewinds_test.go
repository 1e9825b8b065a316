package coordinator_test

import (
	"context"
	"iter"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// rewindingTopic is the only topic, "t". All its partitions have one history.
type rewindingTopic struct {
	history   rewind.History
	isUnknown bool // by its id
}

func (*rewindingTopic) ByName(name string) (assignor.Topic, bool) {
	return assignor.Topic{Name: "t", ID: [16]byte{1}, Partitions: 1}, name == "t"
}
func (topic *rewindingTopic) NameOf([16]byte) (string, bool) { return "t", !topic.isUnknown }
func (*rewindingTopic) Names() iter.Seq[string]              { return slices.Values([]string{"t"}) }

func newRewindingRig(t *testing.T) (*rig, *rewindingTopic) {
	topic := &rewindingTopic{}
	return newRig(t, func(c *coordinator.Config) {
		c.Topics = topic
		c.Rewinds = func(string, int32) rewind.History { return topic.history }
	}), topic
}

func (topic *rewindingTopic) rewind(r *rig, epoch int32, start, end int64) {
	r.pass(1)
	topic.history = rewind.History{Rewinds: append(topic.history.Rewinds, rewind.Rewind{Epoch: epoch, AtMs: r.now, Start: start, End: end})}
}

func TestACommittedOffsetFollowsTheRewindsAfterIt(t *testing.T) {
	r, topic := newRewindingRig(t)
	for group, offset := range map[string]int64{"behind": 2, "within": 7, "ahead": 20} {
		require.NoError(t, r.commit(committing(group, "", -1, "t", 0, offset)))
	}
	topic.history.IsPending = true
	fetch := &coordinator.Fetch{Group: "ahead", Topics: []coordinator.FetchTopic{{Topic: "t", Partitions: []int32{0}}}}
	require.ErrorIs(t, do[*coordinator.FetchAnswer](r, fetch).Err, coordinator.ErrLoading)

	topic.rewind(r, 1, 5, 10)
	r.restart()
	for group, offset := range map[string]int64{"behind": 5, "within": 7, "ahead": 10, "new": -1} {
		require.Equal(t, offset, r.committed(group, "t", 0), group)
	}

	again := committing("ahead", "", -1, "t", 0, 20)
	again.Offsets[0].LeaderEpoch = -1
	require.NoError(t, r.commit(again))
	require.EqualValues(t, 20, r.committed("ahead", "t", 0), "it has read the new records")
	topic.rewind(r, 2, 5, 15)
	require.EqualValues(t, 15, r.committed("ahead", "t", 0))
	require.NoError(t, r.commit(again))
	require.EqualValues(t, 20, r.committed("ahead", "t", 0), "the same offset as before the rewind is no repetition")
}

func TestAShareGroupForgetsWhatItsPartitionHasLost(t *testing.T) {
	r, topic := newRewindingRig(t)
	id := assignor.Partition{Topic: [16]byte{1}}
	ask := func(op any) *coordinator.ShareAnswer {
		return do[*coordinator.ShareAnswer](r, &coordinator.ShareRequest{Group: "g", Op: op})
	}
	require.NoError(t, ask(coordinator.ShareReset{id: 0}).Err)
	token := ask(coordinator.ShareLoad{Partition: id}).Token
	read := sharestate.State{Next: 3000, Pages: map[int64][]sharestate.Range{0: {{First: 8, Last: 12}}, 2: {{First: 2100, Last: 2200}}}}
	require.NoError(t, ask(coordinator.ShareStore{Partition: id, Token: token, Change: read}).Err)

	topic.history.NextEpoch = 1
	require.ErrorIs(t, ask(coordinator.ShareLoad{Partition: id, LeaderEpoch: 1}).Err, coordinator.ErrLoading, "the election is not known yet")
	topic.history = rewind.History{IsPending: true}
	require.ErrorIs(t, ask(coordinator.ShareLoad{Partition: id, LeaderEpoch: 1}).Err, coordinator.ErrLoading)
	topic.rewind(r, 1, 0, 10)
	left := sharestate.State{Next: 10, Pages: map[int64][]sharestate.Range{0: {{First: 8, Last: 9}}}}
	require.Equal(t, left, ask(coordinator.ShareLoad{Partition: id, LeaderEpoch: 1}).Loaded)
	r.restart()
	loaded := ask(coordinator.ShareLoad{Partition: id, LeaderEpoch: 1})
	require.Equal(t, left, loaded.Loaded)

	require.NoError(t, ask(coordinator.ShareStore{Partition: id, Token: loaded.Token, Change: sharestate.State{Next: 50}}).Err)
	require.EqualValues(t, 50, ask(coordinator.ShareLoad{Partition: id, LeaderEpoch: 2}).Loaded.Next, "a rewind applies once")
	require.NoError(t, ask(coordinator.ShareReset{id: 40}).Err)
	require.EqualValues(t, 40, ask(coordinator.ShareLoad{Partition: id, LeaderEpoch: 2}).Loaded.Next)
}

// The group has read to offset 20 of a partition that has rewound to offset 10.
func TestEveryOrderOfAShareLoadAndACoordinatorThatLearnsOfTheTopic(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 1}, func(w *orders.World) {
		r, topic := newRewindingRig(w.T)
		id := assignor.Partition{Topic: [16]byte{1}}
		ask := func(op any) *coordinator.ShareAnswer {
			return do[*coordinator.ShareAnswer](r, &coordinator.ShareRequest{Group: "g", Op: op})
		}
		require.NoError(w.T, ask(coordinator.ShareReset{id: 20}).Err)
		topic.isUnknown = true
		var loaded *coordinator.ShareAnswer
		load := func(context.Context) { loaded = ask(coordinator.ShareLoad{Partition: id, LeaderEpoch: 1}) }
		learn := func() {
			topic.isUnknown = false
			topic.rewind(r, 1, 0, 10)
		}

		w.Step("A", "reads the metadata as the coordinator", func(ctx context.Context) {
			require.NoError(w.T, w.Call(ctx, orders.Request{Process: "A", Operation: "read", Kinds: []orders.Kind{orders.Delay}, Apply: learn}))
		})
		w.Step("B", "loads the share group", load)
		w.Settle()
		w.Prepare("the leader loads it again", load)
		if loaded.Err != nil || loaded.Loaded.Next != 10 {
			w.Failf("the share group goes on at offset %d, with the error %v", loaded.Loaded.Next, loaded.Err)
		}
	})
}

func TestAnOutageDoesNotCountTowardsTheExpiryOfOffsets(t *testing.T) {
	r := newRig(t)
	require.NoError(t, r.commit(committing("g", "", -1, "t", 0, 5)))
	r.now += 30 * day
	r.restart()
	r.pass(6 * day)
	require.EqualValues(t, 5, r.committed("g", "t", 0))
	r.pass(2 * day)
	require.EqualValues(t, -1, r.committed("g", "t", 0))
}
