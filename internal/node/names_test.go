package node_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
)

func TestTopicsNamedLikeTheServersFilesKeepTheirRecords(t *testing.T) {
	names := []string{
		"tidemark.journal", "tidemark.journal.waiting", "tidemark.journal.failed", "tidemark.journal.left", "metadata.db",
		"metadata.db.copy", "tidemark.sock.1.new", "tidemark-objects", "quarantine.x", "meta.properties", ".lock", "x.tmp", "-", "...",
		"x-0.0123456789abcdef0123456789abcdef-delete", "x-stray", "remote-log-index-cache", strings.Repeat("n", 249),
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "tidemark.journal.left-1"), []byte("kept"), 0o600))
	n, err := onDisk(t, dir)
	require.NoError(t, err)
	c := clientOf(t, n)
	t.Cleanup(c.Close)
	for _, name := range names {
		createTopic(t, c, 2, nil, name)
		produce(t, c, name, 0, "v")
	}
	crashed := copyDir(t, dir)
	require.NoError(t, n.Close(t.Context()))
	require.FileExists(t, filepath.Join(dir, "tidemark.journal.left-100001"))

	for _, dir := range []string{dir, crashed} {
		n, err := onDisk(t, dir)
		require.NoError(t, err)
		c := clientOf(t, n)
		t.Cleanup(c.Close)
		starts, err := kadm.NewClient(c).ListStartOffsets(within(t), names...)
		require.NoError(t, err)
		for _, name := range names {
			require.Zero(t, starts[name][0].Offset, name)
			require.Equal(t, position{name, 0, 1}, produce(t, c, name, 0, "w"))
		}
		require.NoError(t, n.Close(t.Context()))
	}
}
