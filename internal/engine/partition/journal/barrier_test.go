package journal

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestBarrierFormat(t *testing.T) {
	fsys, want := memfs.New(), Barrier{first: 5, generation: 7, entries: 2}
	require.NoError(t, want.Write(fsys, "."))
	data, err := vfs.ReadFile(fsys, BarrierFile)
	require.NoError(t, err)
	require.Equal(t, "544d424152524945"+"00000001"+"0000000000000005"+"0000000000000007"+"0000000000000002"+"b0113e77",
		hex.EncodeToString(data))
	got, err := readBarrier(fsys, ".")
	require.NoError(t, err)
	require.Equal(t, want, got)
	for i := range data {
		flipped := bytes.Clone(data)
		flipped[i] ^= 1
		for _, bad := range [][]byte{flipped, data[:i]} {
			require.NoError(t, vfs.WriteFileAtomic(fsys, BarrierFile, bad))
			_, err := readBarrier(fsys, ".")
			require.ErrorContains(t, err, BarrierFile)
		}
	}
}
