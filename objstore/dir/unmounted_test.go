package dir_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs"
)

func TestAnEmptyMountPointDoesNotMakeObjectsAbsent(t *testing.T) {
	root := filepath.Join(t.TempDir(), "store")
	s, err := dir.Open(vfs.OS(), root)
	require.NoError(t, err)
	require.NoError(t, s.Put(t.Context(), "a/k", []byte("v")))
	require.NoError(t, os.Rename(root, root+"-away"))
	require.NoError(t, os.Mkdir(root, 0o700))

	_, err = s.Head(t.Context(), "a/k")
	require.ErrorIs(t, err, objstore.ErrTransient)
	_, err = s.Get(t.Context(), "a/k")
	require.ErrorIs(t, err, objstore.ErrTransient)
	_, err = s.List(t.Context(), objstore.ListRequest{Prefix: "a/"})
	require.ErrorIs(t, err, objstore.ErrTransient)
	require.ErrorIs(t, s.Delete(t.Context(), "a/k"), objstore.ErrTransient)

	require.NoError(t, os.Remove(root))
	require.NoError(t, os.Rename(root+"-away", root))
	_, err = s.Head(t.Context(), "a/k")
	require.NoError(t, err)
	require.NoError(t, s.Close())
}

func TestAReadOnlyStoreWaitsForItsDiskToReturn(t *testing.T) {
	root := filepath.Join(t.TempDir(), "store")
	require.NoError(t, open(t, vfs.OS(), root).Put(t.Context(), "a/k", []byte("v")))
	reader := dir.OpenReadOnly(vfs.OS(), root)
	require.NoError(t, os.Rename(root, root+"-away"))
	require.NoError(t, os.Mkdir(root, 0o700))

	_, err := reader.Get(t.Context(), "a/k")
	require.ErrorIs(t, err, objstore.ErrTransient)
	_, err = reader.List(t.Context(), objstore.ListRequest{Prefix: "a/"})
	require.ErrorIs(t, err, objstore.ErrTransient)

	require.NoError(t, os.Remove(root))
	require.NoError(t, os.Rename(root+"-away", root))
	_, err = reader.Get(t.Context(), "a/k")
	require.NoError(t, err)
	_, err = reader.Get(t.Context(), "a/other")
	require.ErrorIs(t, err, objstore.ErrNotFound)
}
