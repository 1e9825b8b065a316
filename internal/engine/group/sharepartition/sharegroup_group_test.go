package sharepartition_test

import (
	"iter"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/timerheap"
	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
)

const maxSubscriptionBytes = 512 << 10

var jobs0 = assignor.Partition{Topic: [16]byte{1}}

// shard has one topic, and keeps the records of its group.
type shard struct {
	topic  assignor.Topic
	timers timerheap.Heap
	now    int64
	tokens int32
	log    []sharegroup.Record
}

func (s *shard) ByName(name string) (assignor.Topic, bool) { return s.topic, name == s.topic.Name }
func (s *shard) NameOf(id [16]byte) (string, bool)         { return s.topic.Name, id == s.topic.ID }
func (s *shard) Names() iter.Seq[string]                   { return slices.Values([]string{s.topic.Name}) }

func newShard() *shard {
	return &shard{topic: assignor.Topic{Name: "jobs", ID: jobs0.Topic, Partitions: 2}}
}

// load returns the group as a new coordinator finds it.
func (s *shard) load() *sharegroup.Group {
	s.timers = timerheap.Heap{}
	g := sharegroup.New(sharegroup.Host{
		Catalog: s, Timers: &s.timers, Now: func() int64 { return s.now },
		Settings: func() consumergroup.Settings { return consumergroup.Settings{SessionMs: 100, MaxSize: 2} },
		NewToken: func() int32 { s.tokens++; return s.tokens },
		Append:   func(r sharegroup.Record) { s.log = append(s.log, r) },
	})
	for _, r := range s.log {
		g.Apply(r)
	}
	g.Loaded()
	return g
}

func (s *shard) pass(ms int64) {
	s.now += ms
	for timer := s.timers.Take(s.now); timer != nil; timer = s.timers.Take(s.now) {
		timer.Fire(s.now)
	}
}

func beat(id string, epoch int32, topics ...string) sharegroup.Heartbeat {
	return sharegroup.Heartbeat{ID: id, Epoch: epoch, Topics: topics}
}

func TestAMemberGetsAllPartitionsAndANewEpochOnlyWhenTheyChange(t *testing.T) {
	s := newShard()
	g := s.load()
	step := func(h sharegroup.Heartbeat, want sharegroup.Response) {
		t.Helper()
		got, err := g.Heartbeat(h)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	step(beat("a", sharegroup.JoinEpoch, "jobs", "missing", "jobs"), sharegroup.Response{Epoch: 1, Assignment: []assignor.Topic{s.topic}})
	step(beat("b", sharegroup.JoinEpoch, "jobs"), sharegroup.Response{Epoch: 2, Assignment: []assignor.Topic{s.topic}})
	step(beat("a", 1), sharegroup.Response{Epoch: 1})
	s.topic.Partitions = 3
	step(beat("a", 1), sharegroup.Response{Epoch: 3, Assignment: []assignor.Topic{s.topic}})
	step(beat("a", 1), sharegroup.Response{Epoch: 3, Assignment: []assignor.Topic{s.topic}}) // the response was lost

	for want, h := range map[error]sharegroup.Heartbeat{
		consumergroup.ErrFencedEpoch: beat("a", 2), consumergroup.ErrUnknownMember: beat("c", 1), consumergroup.ErrGroupFull: beat("c", sharegroup.JoinEpoch, "jobs"),
	} {
		_, err := g.Heartbeat(h)
		require.ErrorIs(t, err, want)
	}
	step(beat("b", sharegroup.LeaveEpoch), sharegroup.Response{Epoch: sharegroup.LeaveEpoch})
	require.Equal(t, 1, s.load().Len())
}

func TestASilentMemberIsRemovedOneSessionAfterTheLoad(t *testing.T) {
	s := newShard()
	_, err := s.load().Heartbeat(beat("a", sharegroup.JoinEpoch, "jobs"))
	require.NoError(t, err)
	s.pass(99)
	g := s.load()
	s.pass(99)
	require.Equal(t, 1, g.Len())
	s.pass(1)
	require.Zero(t, s.load().Len())
}

func TestMalformedHeartbeats(t *testing.T) {
	require.NoError(t, beat("a", sharegroup.LeaveEpoch).Validate())
	for _, h := range []sharegroup.Heartbeat{beat("", 1), beat("a", -2), beat("a", sharegroup.JoinEpoch), beat("a", 1, string(make([]byte, maxSubscriptionBytes)))} {
		require.ErrorIs(t, h.Validate(), sharestate.ErrInvalid)
	}
}

func TestOnlyTheLeaderThatLoadedLastStoresProgress(t *testing.T) {
	s := newShard()
	g := s.load()
	progress := sharestate.State{Next: 10, Pages: map[int64][]sharestate.Range{0: {{First: 3, Last: 4, Deliveries: 1}}}}
	state, first, err := g.Load(jobs0, 5)
	require.NoError(t, err)
	require.EqualValues(t, -1, state.Next)
	require.Empty(t, g.Offsets())
	require.ErrorIs(t, g.Store(jobs0, first, sharestate.State{Next: 4, Pages: progress.Pages}), sharestate.ErrInvalid)
	require.NoError(t, g.Store(jobs0, first, progress))

	g = s.load()
	want := sharegroup.Offset{Topic: "jobs", Partition: jobs0, Start: 3, Next: 10, Unfinished: 2, LeaderEpoch: 5, Ranges: [][2]int64{{3, 4}}}
	require.Equal(t, []sharegroup.Offset{want}, g.Offsets())
	_, _, err = g.Load(jobs0, 4)
	require.ErrorIs(t, err, sharestate.ErrFenced)
	state, second, err := g.Load(jobs0, 6)
	require.NoError(t, err)
	require.Equal(t, progress, state)
	require.ErrorIs(t, g.Store(jobs0, first, progress), sharestate.ErrFenced)

	g.Reset(jobs0, 7)
	require.ErrorIs(t, g.Store(jobs0, second, progress), sharestate.ErrFenced)
	require.Equal(t, []sharegroup.Offset{{Topic: "jobs", Partition: jobs0, Start: 7, Next: 7}}, s.load().Offsets())
}

func TestTheStateLoadsInAnyOrderAndADeletionLeavesNoKey(t *testing.T) {
	s := newShard()
	g := s.load()
	_, err := g.Heartbeat(beat("a", sharegroup.JoinEpoch, "jobs"))
	require.NoError(t, err)
	_, token, _ := g.Load(jobs0, 0)
	require.NoError(t, g.Store(jobs0, token, sharestate.State{Next: 10, Pages: map[int64][]sharestate.Range{0: {{First: 3, Last: 4}}}}))

	compacted := newShard()
	compacted.log = g.Records()
	slices.Reverse(compacted.log)
	require.Equal(t, g.Records(), compacted.load().Records())

	g.Delete()
	last := map[sharegroup.Record]any{}
	for _, r := range s.log {
		last[sharegroup.Record{Kind: r.Kind, Member: r.Member, Partition: r.Partition, Page: r.Page}] = r.Value
	}
	for key, value := range last {
		require.Nil(t, value, "%+v", key)
	}
}

func TestOnlyAPartitionThatWasAddedToAKnownTopicStartsAtItsFirstOffset(t *testing.T) {
	jobs := func(index int32) assignor.Partition { return assignor.Partition{Topic: jobs0.Topic, Index: index} }
	for name, meet := range map[string]func(*sharegroup.Group){
		"by a heartbeat": func(g *sharegroup.Group) { _, _ = g.Heartbeat(beat("a", sharegroup.JoinEpoch, "jobs")) },
		"by a fetch":     func(g *sharegroup.Group) { _, _, _ = g.Load(jobs0, 0) },
		"by a reset":     func(g *sharegroup.Group) { g.Reset(jobs0, 7) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newShard()
			startOf := func(index int32) int64 {
				state, _, err := s.load().Load(jobs(index), 0)
				require.NoError(t, err)
				return state.Next
			}
			meet(s.load())
			s.topic.Partitions = 4
			require.Contains(t, s.load().Offsets(), sharegroup.Offset{Topic: "jobs", Partition: jobs(2)}, "it has a lag before any fetch")
			require.EqualValues(t, -1, startOf(1))
			require.EqualValues(t, 0, startOf(2))

			s.load().Forget(func(id assignor.Partition) bool { return id.Index >= 2 })
			require.EqualValues(t, -1, startOf(2))
			require.EqualValues(t, -1, startOf(3))

			s.load().Forget(func(assignor.Partition) bool { return true })
			require.Empty(t, s.load().Partitions())
			s.topic.Partitions = 5
			require.EqualValues(t, -1, startOf(4), "the topic is new again")
		})
	}
}

func TestATopicThatIsCreatedWhileAMemberWaitsForItStartsAtItsFirstOffset(t *testing.T) {
	for awaited, want := range map[string]int64{"jobs": 0, "another": -1} {
		s := newShard()
		s.topic = assignor.Topic{}
		g := s.load()
		_, err := g.Heartbeat(beat("early", sharegroup.JoinEpoch, awaited))
		require.NoError(t, err)
		s.topic = newShard().topic
		_, err = g.Heartbeat(beat("late", sharegroup.JoinEpoch, "jobs"))
		require.NoError(t, err)
		state, _, err := s.load().Load(jobs0, 0)
		require.NoError(t, err)
		require.Equal(t, want, state.Next, awaited)
	}
}
