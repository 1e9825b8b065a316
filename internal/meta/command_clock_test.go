package meta

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

func TestRewindingTheClockLeavesNoTimeInTheFuture(t *testing.T) {
	const nowMs, aheadMs = 1_000_000, 9_000_000
	s := Empty()
	s.level = LevelRelease090
	apply := func(ms int64, commands ...Command) Result {
		var results []Result
		s, results = s.Apply(s.index+1, Entry{NowMs: ms, Commands: commands})
		for _, result := range results {
			require.NoError(t, result.Err())
		}
		return results[0]
	}
	own := func(id catalog.ObjectID, start int64) Command {
		objects := []catalog.StreamObject{{Object: id, Size: 100, Start: start, End: start + 1}}
		return CommitObjects{Node: 1, NodeEpoch: 1, Object: catalog.NoObject, StreamObjects: objects}
	}
	apply(500, RegisterNode{Node: 1, ExpectedEpoch: -1}, CreateStreams{Node: 1, NodeEpoch: 1, Count: 1}, OpenStream{Node: 1, NodeEpoch: 1},
		PrepareObjects{Node: 1, NodeEpoch: 1, Count: 1, TTLMs: 1000}, own(0, 0))
	apply(aheadMs, PrepareObjects{Node: 1, NodeEpoch: 1, Count: 4, TTLMs: 1000}, own(1, 1),
		CommitObjects{Node: 1, NodeEpoch: 1, Object: 2, Size: 100, Ranges: []catalog.Range{{Start: 2, End: 3}}},
		ReleasePrepared{Objects: []catalog.ObjectID{3}})
	before := s

	require.Zero(t, apply(aheadMs-60_000, RewindClock{}).Count, "correct clocks may differ by as much")
	require.EqualValues(t, aheadMs, s.ClockMs())
	require.EqualValues(t, aheadMs-nowMs, apply(nowMs, RewindClock{}).Count)
	require.EqualValues(t, nowMs, s.ClockMs())
	require.Equal(t, map[catalog.ObjectID]int64{4: nowMs + 1000}, maps.Collect(s.Prepared()))
	require.EqualValues(t, nowMs, s.Destroyed(1)[0].MarkedMs)
	objects, set := s.StreamObjects(0), slices.Collect(s.StreamSets())[0]
	require.Equal(t, []int64{500, nowMs, nowMs, nowMs}, []int64{objects[0].DataMs, objects[1].DataMs, set.DataMs, set.CommittedMs})
	require.EqualValues(t, aheadMs, before.StreamObjects(0)[1].DataMs, "earlier states do not change")

	loaded, err := DecodeSnapshot(s.EncodeSnapshot())
	require.NoError(t, err)
	parts := func(s *State) map[int64]part {
		row, _ := treeGet(s.streams, 0)
		return maps.Collect(treeAll(row.parts))
	}
	require.Equal(t, parts(loaded), parts(s), "a node that loads a snapshot has the same state")
}

func TestTheStoredFormOfARewindStays(t *testing.T) {
	encoded, err := encodeCommand(RewindClock{})
	require.NoError(t, err)
	require.Equal(t, []byte{26}, encoded)
	require.Equal(t, Command(RewindClock{}), decodeCommand(&reader{b: encoded}))
}
