package kvtablet

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	_ "github.com/tidemark-io/tidemark/internal/testing/pebblepool" // tests run in bubbles
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// secretKey is stored as bytes that end in "ECRET!!".
const secretKey = `"6000276099170574625"`

func (r *rig) deletion(key string) Write {
	w := r.batch("k", "["+key+"]")
	w.Changes = []byte{arrowbatch.Delete}
	return w
}

func (r *rig) snapshotHolds(text string) bool {
	page, err := r.options.Objects.List(r.t.Context(), objstore.ListRequest{})
	require.NoError(r.t, err)
	for _, object := range page.Objects {
		data, err := r.options.Objects.Get(r.t.Context(), object.Key)
		require.NoError(r.t, err)
		if strings.HasSuffix(object.Key, ".sst") { // compression can hide a text from a search of the file's bytes
			data = slices.Concat(data, r.entriesOf(data))
		}
		if bytes.Contains(data, []byte(text)) {
			return true
		}
	}
	return false
}

// entriesOf returns all keys and values of an SST file, with those of tombstones and overwritten versions.
func (r *rig) entriesOf(file []byte) (entries []byte) {
	reader, err := sstable.NewMemReader(file, sstable.ReaderOptions{})
	require.NoError(r.t, err)
	it, err := reader.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	require.NoError(r.t, err)
	for entry := it.First(); entry != nil; entry = it.Next() {
		value, _, err := entry.Value(nil)
		require.NoError(r.t, err)
		entries = slices.Concat(entries, entry.K.UserKey, value)
	}
	require.NoError(r.t, it.Close())
	require.NoError(r.t, reader.Close())
	return entries
}

func (r *rig) trimAndPurge() {
	require.NoError(r.t, r.Trim(r.t.Context(), r.options.Log.HighWatermark()))
	require.NoError(r.t, r.Purge(r.t.Context()))
}

func TestPurgeErasesReplacedRowsFromTheSnapshot(t *testing.T) {
	for _, c := range []struct{ snapshot, reopen, ingest bool }{
		{}, {snapshot: true}, {snapshot: true, reopen: true}, {ingest: true}, {snapshot: true, ingest: true},
	} {
		r := newRig(t, "", protocol.Options{})
		if c.ingest {
			r.options.Env.minIngestBytes = 0
		}
		deleted, overwritten := strings.Repeat("deleted ", 8), strings.Repeat("overwritten ", 8) // which compress
		r.upsert("k s", fmt.Sprintf(`[%s,%q] [1,%q]`, secretKey, deleted, overwritten))
		for k := range 30 { // too few deletions for Pebble to drop them by itself
			r.upsert("k", fmt.Sprintf("[%d]", 2+k))
		}
		if c.snapshot {
			require.NoError(t, r.Snapshot(t.Context()))
			require.True(t, r.snapshotHolds(deleted) && r.snapshotHolds(overwritten) && r.snapshotHolds("ECRET!!"))
		}
		require.NoError(t, r.submit(r.deletion(secretKey)).Wait(t.Context()))
		r.upsert("k s", `[1,"new"]`)
		want := r.current()
		require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
		if c.reopen {
			require.NoError(t, r.reopen())
		}
		require.NoError(t, r.Purge(t.Context()))
		for _, text := range []string{deleted, overwritten, "ECRET!!"} {
			require.False(t, r.snapshotHolds(text), "%+v: %s", c, text)
		}
		snapshots := r.counters.Snapshots.Load()
		require.NoError(t, r.reopen())
		require.NoError(t, r.Purge(t.Context()))
		require.Equal(t, snapshots, r.counters.Snapshots.Load(), "nothing is left to purge")
		require.Equal(t, want, r.current())
	}
}

func TestPurgeWaitsForTheChangelogAndForScans(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	secret := strings.Repeat("secret ", 8)
	r.upsert("k s", fmt.Sprintf(`[1,%q] [2,null]`, secret))
	r.trimAndPurge()
	scan, err := r.Scan()
	require.NoError(t, err)
	require.NoError(t, r.submit(r.deletion("1")).Wait(t.Context()))
	require.NoError(t, r.Purge(t.Context()))
	require.EqualValues(t, 1, r.counters.Snapshots.Load(), "the changelog still has the row")

	r.trimAndPurge()
	require.Len(t, r.drain(scan), 2)
	require.NoError(t, r.Purge(t.Context()))
	require.False(t, r.snapshotHolds(secret))
	require.Equal(t, `[2,null,null]`, r.current())
}

func TestPurgeErasesADeletedKeyThatALaterScanKeptInATombstone(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	r.upsert("k", "["+secretKey+"]")
	for k := range int64(30) { // greater keys, and too many for Pebble to drop the tombstone by itself
		r.upsert("k", fmt.Sprintf(`["%d"]`, math.MaxInt64-k))
	}
	require.NoError(t, r.submit(r.deletion(secretKey)).Wait(t.Context()))
	scan, err := r.Scan()
	require.NoError(t, err)
	r.trimAndPurge()
	require.Less(t, r.snapshots.manifest.Purged, r.options.Log.LogStart(), "the purge is not called complete")

	require.Len(t, r.drain(scan), 30)
	require.NoError(t, r.Purge(t.Context()))
	require.False(t, r.snapshotHolds("ECRET!!"))
}

func TestAFencedLeaderAcknowledgesNoWriteThatChangesNothing(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	require.NoError(t, r.submit(r.deletion("42")).Wait(t.Context()))
	r.fixture.Start(1)
	require.ErrorIs(t, r.submit(r.deletion("42")).Wait(t.Context()), logtablet.ErrFailed)
}

func TestATabletThatWaitsForCompactionsCanBeClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", protocol.Options{})
		r.options.Tablets = 10_000 // the smallest buffer
		r.options.Env.compactionSlots = make(chan struct{})
		require.NoError(t, r.reopen())
		for range 4 * maxSublevels {
			r.submit(r.batch("k s", fmt.Sprintf(`[1,%q]`, strings.Repeat("x", 100<<10))))
		}
		_, err := r.options.Log.WaitPast(t.Context(), r.options.Log.LogEnd()-1, 1<<40)
		require.NoError(t, err)
		synctest.Wait()
		require.NotNil(t, r.changelog.prewrite.oldest(), "writes wait")
		require.LessOrEqual(t, int(r.db.pebble.Metrics().Levels[0].Sublevels), maxSublevels+2)
		r.close()
	})
}

// unreliableStore loses the reply of every first upload of a key, and fails every other read.
type unreliableStore struct {
	objstore.Store
	creates, reads atomic.Int64
}

type lostReply struct{ objstore.Upload }

func (u lostReply) Finish() error {
	if err := u.Upload.Finish(); err != nil {
		return err
	}
	return &objstore.Error{Class: objstore.ErrTransient}
}

func (s *unreliableStore) Create(ctx context.Context, key string) (objstore.Upload, error) {
	s.creates.Add(1)
	u, err := s.Store.Create(ctx, key)
	return lostReply{u}, err
}

func (s *unreliableStore) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	s.creates.Add(1)
	if err := s.Store.PutIfAbsent(ctx, key, data); err != nil {
		return err
	}
	return &objstore.Error{Class: objstore.ErrTransient}
}

func (s *unreliableStore) ReadRange(ctx context.Context, key string, p []byte, off int64) error {
	if s.reads.Add(1)%2 == 1 {
		return &objstore.Error{Class: objstore.ErrThrottled}
	}
	return s.Store.ReadRange(ctx, key, p, off)
}

func TestATransferRetriesSingleFiles(t *testing.T) {
	r := newRig(t, "", protocol.Options{})
	store := &unreliableStore{Store: r.options.Objects}
	r.options.Objects = store
	require.NoError(t, r.reopen())
	r.upsert("k", `[1]`)
	require.NoError(t, r.Trim(t.Context(), 1))
	page, err := store.List(t.Context(), objstore.ListRequest{})
	require.NoError(t, err)
	require.EqualValues(t, 2*len(page.Objects), store.creates.Load())
	require.NoError(t, r.reopen())
	require.Equal(t, `[1,null,null]`, r.current())
}
