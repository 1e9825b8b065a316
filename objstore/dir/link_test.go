package dir_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/uploadsource"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func TestAnUploadLinksItsSourceDurablyOrCopiesIt(t *testing.T) {
	disk := memfs.New()
	source, err := disk.Open("source", vfs.CreateNew)
	require.NoError(t, err)
	_, err = source.WriteAt([]byte("rows"), 0)
	require.NoError(t, err)
	require.NoError(t, source.Close())

	faulty := faultfs.New(disk, nil)
	store := open(t, faulty, "d")
	upload := func(key, path, content string) error {
		u, err := store.Create(uploadsource.With(t.Context(), key, path), key)
		require.NoError(t, err)
		_, _ = u.Write([]byte(content)) // Finish repeats the error
		return u.Finish()
	}
	requireDurable := func(key string) {
		data, err := open(t, disk.Crash(memfs.CrashOptions{}), "d").Get(t.Context(), key)
		require.NoError(t, err)
		require.Equal(t, "rows", string(data))
	}
	require.NoError(t, upload("copied", "elsewhere", "rows"))
	requireDurable("copied")

	noWrites := faultfs.When(faultfs.Matching(faultfs.OpWriteAt, "*"), faultfs.Always(faultfs.Fault{Err: syscall.ENOSPC}))
	faulty.SetInjector(noWrites)
	require.NoError(t, upload("linked", "source", "rows"))
	requireDurable("linked")
	require.ErrorIs(t, upload("linked", "source", "rows"), objstore.ErrExists)
	require.ErrorIs(t, upload("short", "source", "row"), objstore.ErrInvalid)

	faulty.SetInjector(faultfs.When(faultfs.Matching(faultfs.OpSync, "*"), faultfs.FailNth(0, syscall.EIO)))
	require.ErrorIs(t, upload("again", "source", "rows"), syscall.EIO)
	faulty.SetInjector(noWrites)
	require.ErrorIs(t, upload("again", "source", "rows"), syscall.ENOSPC, "after a failed sync the bytes are written anew")
	require.Empty(t, files(t, disk, "d/.puts/0"))
}
