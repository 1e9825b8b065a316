package meta

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStreamThatIsOpenedOftenKeepsItsFirstAndItsLatestEpochs(t *testing.T) {
	const openings = 3 * maxStreamEpochs
	for level, kept := range map[Level]int{LevelRelease080 - 1: openings, LevelRelease080: maxStreamEpochs} {
		s := Empty()
		s.level = level
		apply := func(c Command) Result {
			var results []Result
			s, results = s.Apply(s.Index()+1, Entry{Commands: []Command{c}})
			require.NoError(t, results[0].Err())
			return results[0]
		}
		node := int64(apply(RegisterNode{Node: 1, ExpectedEpoch: -1}).ID)
		apply(CreateStreams{Node: 1, NodeEpoch: node, Count: 1})
		for epoch := range int64(openings) {
			apply(OpenStream{Node: 1, NodeEpoch: node, Epoch: epoch})
			apply(CloseStream{Node: 1, NodeEpoch: node, Epoch: epoch})
		}
		stream, _ := s.Stream(0)
		require.Len(t, stream.Epochs, kept)
		require.Zero(t, stream.Epochs[0].Epoch)
		require.EqualValues(t, openings-kept+1, stream.Epochs[1].Epoch)
	}
}
