package memfs_test

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/vfstest"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestADirectoryBehindALinkThatIgnoresCasePassesTheSuite(t *testing.T) {
	vfstest.Run(t, func(t *testing.T) (vfs.FS, string) {
		m := memfs.New(memfs.IgnoreCase())
		require.NoError(t, m.MkdirAll("other/Test"))
		require.NoError(t, m.Symlink("OTHER", "data"))
		return m, "data/test"
	})
}

func TestNoCrashLeavesTwoSpellingsOfAName(t *testing.T) {
	m := memfs.New(memfs.IgnoreCase())
	require.NoError(t, vfs.EnsureDir(m, "data/orders"))
	require.True(t, vfs.IgnoresCase(m, "data/orders"))
	require.NoError(t, m.Remove("data/ORDERS"))
	require.NoError(t, m.MkdirAll("data/Orders"))
	for seed := range uint64(32) {
		entries, err := m.Crash(memfs.CrashOptions{Seed: seed, KeepUnsynced: 0.5}).List("data")
		require.NoError(t, err)
		require.LessOrEqual(t, len(entries), 1)
	}
}

func TestLinksBehaveAsOnDisk(t *testing.T) {
	m := memfs.New()
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	for name, c := range map[string]struct {
		files   vfs.FS
		symlink func(target, name string) error
	}{"memory": {m, m.Symlink}, "disk": {vfs.OS(), os.Symlink}} {
		t.Run(name, func(t *testing.T) {
			in := func(name string) string { return path.Join(root, name) }
			require.NoError(t, c.files.MkdirAll(in("data")))
			require.NoError(t, c.files.MkdirAll(in("other/a")))
			require.NoError(t, c.symlink("../other/a", in("data/a")))
			require.NoError(t, c.symlink(in("gone"), in("data/b")))
			require.NoError(t, vfs.WriteFileAtomic(c.files, in("data/a/file"), []byte("x")))
			require.NoError(t, vfs.WriteFileAtomic(c.files, in("data/._a"), nil))

			entries, err := vfs.Entries(c.files, in("data"))
			require.NoError(t, err)
			require.Len(t, entries, 2)
			require.Equal(t, []any{"a", fs.ModeDir, "b", fs.ModeSymlink}, []any{entries[0].Name(), entries[0].Type(), entries[1].Name(), entries[1].Type()})
			for name, want := range map[string]string{"data/a": in("other/a"), "data": "", "missing": ""} {
				target, err := vfs.LinkTarget(c.files, in(name))
				require.NoError(t, err)
				require.Equal(t, want, target)
			}
			_, err = vfs.LinkTarget(c.files, in("data/b"))
			require.ErrorIs(t, err, vfs.ErrBrokenLink)
			require.NotErrorIs(t, err, fs.ErrNotExist)
			require.ErrorIs(t, c.files.MkdirAll(in("data/b")), fs.ErrExist)

			require.NoError(t, c.files.Rename(in("data/a"), in("data/c")))
			require.NoError(t, vfs.RemoveAll(c.files, in("data/c")))
			_, err = c.files.Stat(in("other/a/file"))
			require.NoError(t, err, "only the link was renamed and removed")
		})
	}
}
