package capture

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
)

func TestASaveWritesOnlyThePagesOfOffsetsThatChanged(t *testing.T) {
	state, offsets := meta.Empty(), commitOffsets{}
	apply := func(commands ...meta.Command) {
		var err error
		state, err = storecatalog.Apply(state, commands...)
		require.NoError(t, err)
	}
	save := func() (written int) {
		var command meta.ChangeTables
		saveOffsets(state, "shop", offsets, &command)
		apply(command)
		loaded, err := loadOffsets(state, "shop")
		require.NoError(t, err)
		require.Equal(t, offsets, loaded)
		for _, put := range command.Put {
			written += len(put.Value)
		}
		return written
	}
	apply(meta.RegisterNode{Node: 1, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: 1, Level: meta.NewestLevel},
		meta.RaiseLevel{Level: meta.NewestLevel, Nodes: []int32{1}}, meta.PutKv{Key: offsetsKey("shop2"), Value: []byte(`{"9999":[1]}`)})
	for id := range meta.TableID(5000) {
		offsets[id] = []int64{1_000_000}
	}
	apply(jobrecord.Put(offsetsKey("shop"), offsets)) // as 0.7.0 stored them
	loaded, err := loadOffsets(state, "shop")
	require.NoError(t, err)
	require.Equal(t, offsets, loaded)

	save()
	require.NotContains(t, offsetKeys(state, "shop"), "capture-offsets/shop")
	offsets[4000] = []int64{2_000_000}
	require.Less(t, save(), 1000)
	offsets = commitOffsets{7: {3}}
	save()
	require.Len(t, offsetKeys(state, "shop"), 1)
}
