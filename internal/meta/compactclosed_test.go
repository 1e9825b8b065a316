package meta

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

func TestAClosedStreamIsCompactedOnlyOnceAllNodesAcceptThat(t *testing.T) {
	for level, want := range map[Level]error{LevelRelease070: StreamFenced, LevelRelease080: nil} {
		s := Empty()
		s.level = level
		s, results := s.Apply(1, Entry{Commands: []Command{
			RegisterNode{Node: 1, ExpectedEpoch: -1},
			CreateStreams{Node: 1, NodeEpoch: 1, Count: 1},
			OpenStream{Node: 1, NodeEpoch: 1},
			PrepareObjects{Node: 1, NodeEpoch: 1, Count: 1, TTLMs: 1000},
			CommitObjects{Node: 1, NodeEpoch: 1, Object: catalog.NoObject, StreamObjects: []catalog.StreamObject{{Size: 100, End: 1}}},
			TrimStream{Node: 1, NodeEpoch: 1, Start: 1},
			CloseStream{Node: 1, NodeEpoch: 1},
		}})
		for _, result := range results {
			require.NoError(t, result.Err())
		}
		drop := catalog.StreamCompaction{Object: catalog.NoObject, Sources: []catalog.ObjectID{0}, Operations: []catalog.Operation{catalog.Delete}}
		s, results = s.Apply(2, Entry{Commands: []Command{CompactStream{Node: 1, NodeEpoch: 1, StreamCompaction: drop}}})
		require.ErrorIs(t, results[0].Err(), want)
		require.Equal(t, want == nil, catalogView{s}.CompactsClosedStreams())
	}
}
