package kvtablet

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Pebble has no checksum for a file's footer, so the whole last chunk is checked before Pebble reads any of it.
func TestNoRowIsReadFromAFileWhoseLastChunkIsDamaged(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		key := r.o.objectKey(r.largeFile())
		data, err := r.store.Get(t.Context(), key)
		require.NoError(t, err)
		data[len(data)-chunkBytes/2] ^= 1 // in a block that the lookup does not need
		require.NoError(t, r.store.Put(t.Context(), key, data))
		r.pauseDownloads()
		err = r.reopen()
		if err == nil {
			err = r.checkLookup(7)
		}
		require.ErrorIs(t, err, logtablet.ErrFailed)
		require.ErrorContains(t, err, key+" has CRC")
	})
}

func TestAReadThatBeginsWithAChunkDoesNotFetchTheOneBefore(t *testing.T) {
	runWide(t, 4000, func(t *testing.T, r *wideRig) {
		r.pauseDownloads()
		require.NoError(t, r.reopen())
		synctest.Wait()
		f := r.local.download.byPath[r.local.localPath(r.largeFile())]
		require.NoError(t, r.local.download.awaitReadable(f, f.Size-chunkBytes, f.Size))
		require.NotNil(t, f.requested(0))
		require.Nil(t, f.requested(1))
	})
}

func TestAnExistingSnapshotGetsACountOnlyIfItLacksOneAndHasAllChanges(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	requireManifestUnchangedBy := func(step func() error) {
		t.Helper()
		_, before := r.options.Store.Get("manifest")
		require.NoError(t, step())
		_, after := r.options.Store.Get("manifest")
		require.Equal(t, before, after)
	}
	r.upsert("k", `[1] [2]`)
	require.NoError(t, r.Snapshot(t.Context()))
	requireManifestUnchangedBy(func() error { return r.Snapshot(t.Context()) })

	r.forgetCount()
	require.NoError(t, r.reopen())
	r.upsert("k", `[3]`)
	r.countRows()
	requireManifestUnchangedBy(func() error { return r.Trim(t.Context(), 1) })
	require.NoError(t, r.reopen())
	rows, _ := r.countRows()
	require.EqualValues(t, 3, rows)
}
