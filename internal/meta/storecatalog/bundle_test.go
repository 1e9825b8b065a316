package storecatalog

import (
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestABundleKeepsItsStoredNameAndLayout(t *testing.T) {
	const name = "attachments/00000000000000000001-00000000000000000020-00000000000000000003-4-2"
	store := mem.New()
	b := bundle{generation: 1, index: 20, sequence: 3, node: 4, count: 2}
	values := map[string][]byte{"offsets-7": []byte("xy"), "offsets-0": []byte("z")}
	require.NoError(t, b.write(t.Context(), store, "c", values))

	stored, err := store.Get(t.Context(), "tidemark-catalog/c/"+name)
	require.NoError(t, err)
	require.Equal(t, "TMCA\x01", string(stored[:5]))
	decoder, err := zstd.NewReader(nil)
	require.NoError(t, err)
	defer decoder.Close()
	items, err := decoder.DecodeAll(stored[5:], nil)
	require.NoError(t, err)
	require.Equal(t, "\x4e"+name+"\x09offsets-0\x01z\x09offsets-7\x02xy", string(items))

	listed, err := listBundles(t.Context(), store, "c")
	require.NoError(t, err)
	require.Equal(t, []bundle{b}, listed)
	read, err := b.read(t.Context(), store, "c")
	require.NoError(t, err)
	require.Equal(t, values, read)
}
