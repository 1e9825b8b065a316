//go:build unix

package importer

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
)

func TestSparseFilesCountByTheirBlocks(t *testing.T) {
	p := Partition{Dir: t.TempDir()}
	index := filepath.Join(p.Dir, "00000000000000000000.index")
	require.NoError(t, os.WriteFile(index, []byte("12345678"), 0o600))
	require.NoError(t, os.Truncate(index, 10<<20))
	require.NoError(t, p.measure(vfs.OS()))
	require.Less(t, p.Bytes, int64(1<<20))

	earlier := p // as an earlier release planned it
	earlier.Bytes, earlier.Length = 10<<20, 0
	require.True(t, earlier.same(&p))
}
