package dir_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/objstoretest"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

func refusing(kind faultfs.Kind, err error) vfs.FS {
	return faultfs.New(memfs.New(), func(op faultfs.Op) faultfs.Fault {
		if op.Kind == kind {
			return faultfs.Fault{Err: err}
		}
		return faultfs.Fault{}
	})
}

func TestDirectoryWithoutHardLinksPassesTheSuite(t *testing.T) {
	objstoretest.Run(t, func(*testing.T) objstoretest.Opener { return opener(refusing(faultfs.OpLink, syscall.EPERM), "store") })
}

func TestOpenEndsWhereEveryLockIsRefused(t *testing.T) {
	_, err := dir.Open(refusing(faultfs.OpLock, vfs.ErrLocked), "store")
	require.ErrorContains(t, err, "refuses locks")
}

func TestAnObjectBehindASymbolicLinkIsListed(t *testing.T) {
	files := memfs.New()
	s := open(t, files, "store")
	require.NoError(t, s.Put(t.Context(), "wal/1", []byte("rows")))
	require.NoError(t, files.Rename("store/wal", "moved"))
	require.NoError(t, files.Symlink("../moved", "store/wal"))
	page, err := s.List(t.Context(), objstore.ListRequest{})
	require.NoError(t, err)
	require.Len(t, page.Objects, 1)
}
