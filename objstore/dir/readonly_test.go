package dir_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestAReadOnlyStoreChangesNothingAndReturnsOnlyWhatSurvivesAPowerCut(t *testing.T) {
	disk := memfs.New()
	faulty := faultfs.New(disk, nil)
	writer := open(t, faulty, "d")
	faulty.SetInjector(faultfs.When(faultfs.Matching(faultfs.OpSyncDir, "*"), faultfs.Always(faultfs.Fault{Err: syscall.EMFILE})))
	require.Error(t, writer.Put(t.Context(), "a/b/key", []byte("rows")))
	_, err := dir.OpenReadOnly(disk.CrashClean(), "d").Get(t.Context(), "a/b/key")
	require.ErrorIs(t, err, objstore.ErrNotFound)

	reader := dir.OpenReadOnly(disk, "d")
	require.ErrorIs(t, reader.Put(t.Context(), "other", nil), objstore.ErrDenied)
	require.ErrorIs(t, reader.Delete(t.Context(), "a/b/key"), objstore.ErrDenied)
	_, err = reader.Get(t.Context(), "a/b/key")
	require.NoError(t, err)
	require.NoError(t, reader.Close())
	data, err := dir.OpenReadOnly(disk.CrashClean(), "d").Get(t.Context(), "a/b/key")
	require.NoError(t, err)
	require.Equal(t, "rows", string(data))
}
