package memfs_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestASyncedWriteSurvivesAPowerCutAndOtherPagesDoNot(t *testing.T) {
	m := memfs.New()
	plain, err := m.Open("f", vfs.Create)
	require.NoError(t, err)
	require.NoError(t, m.SyncDir("."))
	synced, sector, err := m.OpenSynced("f")
	require.NoError(t, err)
	_, err = plain.WriteAt([]byte("lost"), 0)
	require.NoError(t, err)
	buffer := vfs.AlignedBuffer(sector)
	copy(buffer, "kept")
	_, err = synced.WriteAt(buffer, 8192)
	require.NoError(t, err)
	_, err = plain.WriteAt([]byte("lost"), 8192)
	require.NoError(t, err)
	_, err = synced.WriteAt(buffer, 1)
	require.ErrorIs(t, err, syscall.EINVAL)

	got, err := vfs.ReadFile(m.CrashClean(), "f")
	require.NoError(t, err)
	require.Equal(t, append(make([]byte, 8192), buffer...), got)
}
