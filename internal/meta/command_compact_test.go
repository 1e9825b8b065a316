package meta_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/catalog"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
)

func TestACompositeLinksANewComponentOnceAllNodesUnderstandIt(t *testing.T) {
	ctx, log := t.Context(), open(t, metatest.NewMemory("c").Join(), meta.Options{})
	c := meta.NewCatalog(log)
	epoch, err := c.RegisterNode(ctx, catalog.Registration{ID: 1, Expected: -1, Incarnation: [16]byte{1}})
	require.NoError(t, err)
	raise := func(level meta.Level) {
		results, err := log.Propose(ctx,
			meta.AnnounceLevel{Node: 1, Incarnation: [16]byte{1}, Level: meta.LevelRecovery}, meta.RaiseLevel{Level: level, Nodes: []int32{1}})
		require.NoError(t, err)
		require.NoError(t, results[1].Err())
	}
	raise(meta.LevelTables)
	node := catalog.Node{ID: 1, Epoch: epoch}
	stream, err := c.CreateStreams(ctx, node, 1)
	require.NoError(t, err)
	_, err = c.OpenStream(ctx, node, stream, 0)
	require.NoError(t, err)
	old, err := c.PrepareObjects(ctx, node, 3, time.Hour)
	require.NoError(t, err)
	require.NoError(t, c.Commit(ctx, node, catalog.Commit{
		Object: catalog.NoObject, StreamObjects: []catalog.StreamObject{{Object: old, Size: 100, Stream: stream, End: 10}},
	}))
	require.NoError(t, c.TrimStream(ctx, node, stream, 0, 4))

	component, composite := old+1, old+2
	change := catalog.StreamCompaction{
		Object: composite, Size: 60, Stream: stream, Start: 4, End: 10, Attributes: catalog.Composite,
		Sources: []catalog.ObjectID{component, old}, Operations: []catalog.Operation{catalog.KeepData, catalog.Delete},
	}
	require.ErrorIs(t, c.CompactStream(ctx, node, change), catalog.ErrInvalidArgument)
	raise(meta.LevelRecovery)
	alone := change
	alone.Sources, alone.Operations = change.Sources[:1], change.Operations[:1]
	require.ErrorIs(t, c.CompactStream(ctx, node, alone), catalog.ErrInvalidArgument)
	require.EqualValues(t, 100, log.View().StreamBytes(stream))
	require.NoError(t, c.CompactStream(ctx, node, change))
	require.EqualValues(t, 60, log.View().StreamBytes(stream))

	require.False(t, c.View().IsPrepared(component), "it must not expire")
	destroyed := c.View().Destroyed(10)
	require.Len(t, destroyed, 1)
	require.Equal(t, old, destroyed[0].Object)
}
