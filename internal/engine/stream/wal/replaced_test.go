package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestAListedObjectThatAFenceHasReplacedIsNotTakenForDamage(t *testing.T) {
	ctx, store := t.Context(), mem.New()
	takeover := Takeover{Store: store, Prefix: format.WALPrefix{Cluster: "c", Node: 1}, Ended: 1, By: 2}
	key := takeover.key(0)
	records := []format.Record{{Stream: 1, Epoch: 1, Count: 1, Payload: make([]byte, 1000)}, format.WALMark(0)}
	data := format.EncodeWALObject(format.WALHeader{Node: 1, Epoch: 1, Trim: -1}, records)
	require.NoError(t, store.Put(ctx, key, data))
	listed, err := takeover.ReadHeader(ctx, key, int64(len(data)))
	require.NoError(t, err)

	require.NoError(t, store.Put(ctx, key, data[:500]))
	_, err = takeover.ReadHeader(ctx, key, 500)
	require.ErrorIs(t, err, format.ErrCorrupt, "it is cut short, and was so when it was listed")

	require.NoError(t, store.Delete(ctx, key))
	_, err = takeover.PlaceFence(ctx, 0, -1)
	require.NoError(t, err)
	_, err = takeover.ReadHeader(ctx, key, listed.Size)
	require.ErrorIs(t, err, ErrVanished)
	_, _, err = ReadMark(ctx, store, listed)
	require.ErrorIs(t, err, ErrVanished)
}
