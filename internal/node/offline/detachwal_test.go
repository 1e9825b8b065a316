package offline_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/node/offline"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tablet"
)

// twoStores are the directories of a library's store that has a WAL store.
type twoStores struct {
	*testing.T
	data, wal string
}

func newTwoStores(t *testing.T) twoStores {
	s := twoStores{T: t, data: t.TempDir(), wal: t.TempDir()}
	require.NoError(t, s.open().Close(t.Context()))
	return s
}

func (s twoStores) open() *tablet.Store {
	store, err := tablet.Open(s.Context(), s.data, tablet.Options{WAL: tablet.WALStore{Location: s.wal}})
	require.NoError(s, err)
	return store
}

// detach calls afterPlan between reading the stores and changing them.
func (s twoStores) detach(o offline.DetachOptions, afterPlan func()) error {
	o.Execute, o.Store = true, s.data
	o.DetachLibrary = func(ctx context.Context, data, wal objstore.Store, isLost bool) error {
		afterPlan()
		_, err := tablet.DetachWAL(ctx, "", tablet.Options{Objects: data, WAL: tablet.WALStore{Objects: wal}}, isLost)
		return err
	}
	_, err := offline.DetachWAL(s.Context(), offline.MetaSource{DataDir: s.TempDir()}, o)
	return err
}

func TestADetachDoesNotTakeAWALStoreThatWasAttachedMeanwhileForLost(t *testing.T) {
	s := newTwoStores(t)
	require.NoError(t, s.detach(offline.DetachOptions{WALStore: s.wal}, func() {}))

	var owner *tablet.Store
	err := s.detach(offline.DetachOptions{WALStore: s.wal}, func() { owner = s.open() })
	closeErr := owner.Close(t.Context())
	require.ErrorContains(t, err, "is in the WAL store "+s.wal)
	require.NoError(t, closeErr, "the owner was not fenced")
}

func TestAnAttachmentThatWasCutShortIsDetachedWithItsStoreOrAsLost(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		s := newTwoStores(t)
		require.NoError(t, os.RemoveAll(filepath.Join(s.data, "tidemark-wal-store")))
		require.ErrorContains(t, s.detach(offline.DetachOptions{}, func() {}), "is in the WAL store "+s.wal)

		o := offline.DetachOptions{IsLost: isLost}
		if !isLost {
			o.WALStore = s.wal
		}
		require.NoError(t, s.detach(o, func() {}))
		store, err := tablet.Open(t.Context(), s.data, tablet.Options{})
		require.NoError(t, err)
		require.NoError(t, store.Close(t.Context()))
	}
}
