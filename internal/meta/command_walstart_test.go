package meta

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
)

func TestOnlyANewEpochBeginsItsWALAtTheFirstOffsetAgain(t *testing.T) {
	const first, used = catalog.OrderedFrom, 2 * catalog.OrderedFrom
	for _, c := range []struct {
		level           Level
		recorded, start int64
		isNewEpoch      bool
		isAdmitted      bool
	}{
		{LevelRelease0120, used, first, true, true},
		{LevelRelease0110, used, first, true, false},
		{LevelRelease0120, used, first, false, false},
		{LevelRelease0120, used - catalog.Window, first, true, false},
		{LevelRelease0120, used, first + catalog.Window, true, false},
	} {
		s := Empty()
		s.level = c.level
		commands := []Command{RegisterNode{Node: 1, ExpectedEpoch: -1}, OpenWAL{Node: 1, NodeEpoch: 1, Start: c.recorded}}
		last := OpenWAL{Node: 1, NodeEpoch: 1, Start: c.start}
		if c.isNewEpoch {
			commands = append(commands, RegisterNode{Node: 1, ExpectedEpoch: 1, Incarnation: [16]byte{2}})
			last.NodeEpoch = 2
		}
		s, _ = s.Apply(1, Entry{Commands: append(commands, last)})
		want := c.recorded
		if c.isAdmitted {
			want = c.start
		}
		node, _ := s.Node(1)
		require.EqualValues(t, want, node.WALStart, "%+v", c)
	}
}
