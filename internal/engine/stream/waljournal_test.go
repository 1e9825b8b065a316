package stream_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream"
	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestAWALBeginsAtTheFirstOffsetAgainOnceManyAreUsed(t *testing.T) {
	inHistoryCluster(t, func(c historyCluster) {
		epoch, err := c.catalog.RegisterNode(c.Context(), catalog.Registration{ID: 1, Expected: -1, Slots: 1})
		require.NoError(c, err)
		require.NoError(c, c.catalog.CloseWAL(c.Context(), catalog.Node{ID: 1, Epoch: epoch}, 5*catalog.OrderedFrom))
		var written []catalog.StreamID
		for _, isAdmitted := range []bool{false, true, true} {
			options := c.options(1, true)
			options.MayJournal = func() bool { return isAdmitted }
			e, err := stream.Open(c.Context(), options)
			require.NoError(c, err)
			state, _ := c.catalog.View().Node(1)
			require.Equal(c, isAdmitted, state.WALStart < 2*catalog.OrderedFrom)
			for _, id := range written {
				c.requireCommitted(id, 3)
			}
			written = append(written, c.write(e, 3))
			crash(e)
		}
	})
}

// A process of an earlier release may have begun a takeover before journals were admitted, and would put its fence without a seal.
func TestAWALBeginsAJournalWhenThatIsAdmittedUnlessATakeoverHasBegun(t *testing.T) {
	for _, hasTakeoverBegun := range []bool{false, true} {
		inHistoryCluster(t, func(c historyCluster) {
			disk, admitted := memfs.New(), make(chan struct{}, 1)
			store, err := dir.Open(disk, "store")
			require.NoError(c, err)
			options := c.options(1, true)
			options.WAL, options.MayJournal = store, func() bool { return len(admitted) > 0 }
			e, err := stream.Open(c.Context(), options)
			require.NoError(c, err)
			defer crash(e)
			hasJournal := func() bool {
				entries, err := disk.List("store/" + format.WALPrefix{Cluster: "c", Node: 1}.Epoch(e.Node().Epoch))
				require.NoError(c, err)
				return strings.Contains(entries[len(entries)-1].Name(), "journal")
			}
			s, err := e.OpenStream(c.Context(), c.write(e, 3), 1)
			require.NoError(c, err)
			require.False(c, hasJournal())

			if hasTakeoverBegun {
				_, err := c.catalog.RegisterNode(c.Context(), catalog.Registration{ID: 1, Expected: -1, Incarnation: [16]byte{9}, Slots: 1})
				require.NoError(c, err)
			}
			admitted <- struct{}{}
			_, err = s.Append(c.Context(), 1, []byte("x"))
			require.NoError(c, err)
			require.Equal(c, !hasTakeoverBegun, hasJournal())
		})
	}
}
