package kvtablet

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
)

func TestADirectoryStoreSharesTheLocalFilesAndOutlivesThem(t *testing.T) {
	local, root := t.TempDir(), t.TempDir()
	store, err := dir.Open(vfs.OS(), root)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	r := newRig(t, local, protocol.Options{})
	r.options.Objects = store
	require.NoError(t, r.reopen())
	r.upsert("k n", `[1,1]`)
	require.NoError(t, r.Trim(t.Context(), 1))

	file, err := os.Stat(tableFiles(t, local)[0])
	require.NoError(t, err)
	object, err := os.Stat(filepath.Join(root, r.tableObjects()[0]))
	require.NoError(t, err)
	require.True(t, os.SameFile(file, object))
	require.NoError(t, r.reopen())
	require.Equal(t, `[1,1,null]`, r.current())
}

func TestShrinkingFreesOverwrittenRowsInTheStore(t *testing.T) {
	const keys = 60_000
	r := newRig(t, "", protocol.Options{})
	for range 2 {
		r.load(keys)
		require.NoError(t, r.Snapshot(t.Context()))
	}
	before := tableBytes(r.snapshots.files)
	require.False(t, r.SnapshotDue())
	require.NoError(t, r.Shrink(t.Context()))
	<-r.FilesReplaced()
	require.True(t, r.SnapshotDue())
	require.NoError(t, r.SnapshotFlushed(t.Context()))
	require.False(t, r.SnapshotDue())
	require.Less(t, tableBytes(r.snapshots.files), before*6/10)
	require.EqualValues(t, keys, *r.snapshots.manifest.Rows)
	r.close()
	require.Zero(t, r.options.Env.snapshotBytes.Load())
}

func TestADueSnapshotLeavesTheBufferToTheReplayUnlessThatIsLong(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k n", `[1,1] [2,1]`)
	require.NoError(t, r.rows.flush(t.Context()))
	flushed := r.ReplayBytes()
	r.upsert("k n", `[2,2] [3,2]`)
	rest := r.ReplayBytes() - flushed
	for range 2 {
		require.NoError(t, r.SnapshotFlushed(t.Context()))
		require.EqualValues(t, 2, r.snapshots.manifest.Offset)
		require.Equal(t, rest, r.ReplayBytes())
	}
	require.NoError(t, r.reopen())
	require.Equal(t, `[1,1,null] [2,2,null] [3,2,null]`, r.current())
	require.EqualValues(t, 3, *r.rows.count.rows())

	require.NoError(t, r.rows.flush(t.Context()))
	r.upsert("k n", `[4,3]`)
	r.rows.appliedCost += maxReplayBytes
	r.rows.unsaved.Add(maxReplayBytes)
	require.NoError(t, r.SnapshotFlushed(t.Context()))
	require.Equal(t, r.options.Log.HighWatermark(), r.snapshots.manifest.Offset)
	require.Zero(t, r.ReplayBytes())
}
