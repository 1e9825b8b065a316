package vfs

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestAnEvictedRangeIsNotCachedUntilItIsRead(t *testing.T) {
	const half = 4 << 20
	name := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(name, make([]byte, 2*half), 0o600))
	var system unix.Statfs_t
	require.NoError(t, unix.Statfs(name, &system))
	kind := uint32(system.Type)
	mayBeInMemory := kind != unix.EXT4_SUPER_MAGIC && kind != unix.XFS_SUPER_MAGIC // such as tmpfs, which cannot evict
	file, err := OS().Open(name, ReadWrite)
	require.NoError(t, err)
	defer func() { require.NoError(t, file.Close()) }()
	require.NoError(t, file.Sync())
	cache := file.(PageCacher)
	isCached := func(off int64) bool {
		found, err := cache.IsCached(off)
		require.NoError(t, err)
		return found
	}

	require.NoError(t, cache.Evict(0, half))
	if !mayBeInMemory {
		require.False(t, isCached(1))
		require.False(t, isCached(1), "asking reads nothing")
	}
	require.True(t, isCached(half+1))
	_, err = file.ReadAt(make([]byte, 1), 1)
	require.NoError(t, err)
	require.True(t, isCached(1))
}
