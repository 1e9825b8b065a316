//go:build unix

package command

import (
	"cmp"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node"
)

func TestAnOfflineCommandOfRootLeavesItsFilesToTheOwnerOfTheDirectory(t *testing.T) {
	t.Parallel()
	service := cmp.Or(os.Geteuid(), 65534) // only root can change owners; any other user keeps the files
	run := func(args ...string) {
		require.Zero(t, Main(t.Context(), args, Streams{Out: io.Discard, Err: t.Output()}))
	}
	userOf := func(name string) int {
		info, err := os.Lstat(name)
		require.NoError(t, err)
		return int(info.Sys().(*syscall.Stat_t).Uid)
	}
	source, restored, backup := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "backup")
	n, err := node.Open(t.Context(), node.Config{DataDir: source, NodeID: 1, Kafka: []node.Listener{{Listen: "127.0.0.1:0"}}})
	require.NoError(t, err)
	require.NoError(t, n.Close(t.Context()))
	run("backup", backup, "--data-dir", source)
	require.NoError(t, os.Chown(restored, service, -1))
	require.NoError(t, os.Symlink(backup, filepath.Join(restored, "link")))

	run("restore", backup, "--data-dir", restored, "--execute")
	require.FileExists(t, filepath.Join(restored, "metadata.db"))
	require.NoError(t, filepath.WalkDir(restored, func(name string, _ fs.DirEntry, err error) error {
		require.Equal(t, service, userOf(name), name)
		return err
	}))
	require.Equal(t, os.Geteuid(), userOf(backup), "a link is not followed")
}
