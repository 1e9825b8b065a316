package kvtablet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var errValueTooLarge, errLostReply = errors.New("value is too large"), errors.New("lost reply")

// faultyMetadata refuses values above a limit, and can lose its replies.
type faultyMetadata struct {
	logtablet.Store
	limit      int
	losesReply bool
}

func (s *faultyMetadata) Swap(ctx context.Context, key string, expected uint64, value []byte) (uint64, error) {
	if len(value) > s.limit {
		return 0, errValueTooLarge
	}
	version, err := s.Store.Swap(ctx, key, expected, value)
	if s.losesReply {
		return 0, errLostReply
	}
	return version, err
}

func (r *rig) verify() []Damage {
	o := r.options
	text, _ := o.Store.Get(o.ManifestKey)
	damage, err := Verify(r.t.Context(), VerifyOptions{Objects: o.Objects, Prefix: o.Prefix, ManifestKey: o.ManifestKey, Manifest: text, Deep: true})
	require.NoError(r.t, err)
	return damage
}

func (r *rig) requireOnlyTheSnapshotIsStored() {
	r.t.Helper()
	objects, err := objstore.ListAll(r.t.Context(), r.options.Objects.List, "")
	require.NoError(r.t, err)
	var keys []string
	for _, object := range objects {
		keys = append(keys, object.Key)
	}
	require.Equal(r.t, slices.Sorted(maps.Keys(r.snapshots.snapshotObjects())), keys)
	require.Empty(r.t, r.verify())
}

// withDelta gives the snapshot a list with a base and a delta.
func (r *rig) withDelta() *rig {
	r.addFiles(0, 150)
	require.NoError(r.t, r.FinalSnapshot(r.t.Context())) // no later snapshot merges files either
	r.addFiles(150, 151)
	require.NoError(r.t, r.Trim(r.t.Context(), r.options.Log.HighWatermark()))
	require.Len(r.t, r.snapshots.manifest.List.objects(), 2)
	return r
}

func TestABucketWhoseManifestIsFullHealsAfterTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", protocol.Options{})
		metadata := &faultyMetadata{Store: r.options.Store, limit: 512 << 10}
		r.options.Store = metadata
		require.NoError(t, r.reopen())
		files := sweep.Count(maxInlineFiles, 6000)
		r.addFiles(0, files)
		require.NoError(t, r.FinalSnapshot(t.Context()))
		require.NoError(t, r.Trim(t.Context(), int64(files)))
		r.storeManifestOfRelease070()
		r.addFiles(files, files+5)
		want := r.current()

		metadata.limit = 400
		require.NoError(t, r.reopen())
		require.Empty(t, r.verify())
		require.NoError(t, r.Trim(t.Context(), r.options.Log.HighWatermark()))
		require.Len(t, r.tableObjects(), 1)
		r.requireOnlyTheSnapshotIsStored()
		require.Equal(t, totalBytes(r.snapshots.files), DescribeSnapshot(metadata, "manifest").Bytes)
		require.NoError(t, r.reopen())
		require.Equal(t, want, r.current())
	})
}

func TestASnapshotOfManyFilesWritesLittleMoreThanWhatChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", protocol.Options{})
		store := faultstore.New(r.options.Objects, nil)
		r.options.Objects = store
		files := sweep.Count(300, 10_000)
		require.NoError(t, r.reopen())
		r.addFiles(0, files)
		require.NoError(t, r.FinalSnapshot(t.Context()))
		require.NoError(t, r.reopen())
		for i := range 10 {
			bytes, listings := r.counters.UploadedBytes.Load(), store.Count(objstore.OpList)
			r.addFiles(files+i, files+i+1)
			require.NoError(t, r.FinalSnapshot(t.Context()))
			require.Less(t, r.counters.UploadedBytes.Load()-bytes, int64(4<<10))
			if i > 0 {
				require.Equal(t, listings, store.Count(objstore.OpList))
			}
		}
		t.Logf("%d files: the list has %d bytes, its tenth delta %d", files, r.snapshots.manifest.List.Base.Size, r.snapshots.manifest.List.Delta.Size)
		r.requireOnlyTheSnapshotIsStored()
	})
}

func TestSnapshotsSurviveFailedRequestsAndLostReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", protocol.Options{})
		store, metadata := faultstore.New(r.options.Objects, nil), &faultyMetadata{Store: r.options.Store, limit: 400}
		r.options.Objects, r.options.Store = store, metadata
		require.NoError(t, r.reopen())
		r.withDelta()
		random, bases := rand.New(rand.NewPCG(sweep.Seed(t), 2)), map[file]bool{}
		for k := 200; k < 240 || len(bases) < 2; k++ {
			r.addFiles(3*k, 3*k+3)
			metadata.losesReply = random.IntN(4) == 0
			failing := store.Calls() + random.IntN(30)
			fault := faultstore.Fault{Err: errLostReply, After: random.IntN(2) == 0}
			store.SetInjector(faultstore.When(func(op faultstore.Op) bool { return op.Index == failing }, faultstore.Always(fault)))
			err := r.FinalSnapshot(t.Context())
			metadata.losesReply = false
			store.SetInjector(nil)
			if err == nil {
				r.requireOnlyTheSnapshotIsStored()
			} else if random.IntN(2) == 0 {
				require.NoError(t, r.PrepareIdle(t.Context()))
				require.NoError(t, r.Purge(t.Context()))
			}
			require.Empty(t, r.verify())
			bases[r.snapshots.manifest.List.Base] = true
			if random.IntN(8) == 0 {
				want := r.current()
				require.NoError(t, r.reopen())
				require.Equal(t, want, r.current())
			}
		}
	})
}

func TestPurgeErasesAKeyFromTheBaseOfTheList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "", protocol.Options{})
		r.upsert("k", "["+secretKey+"]")
		require.NoError(t, r.rows.flush(t.Context()))
		r.withDelta()
		require.Contains(t, string(r.snapshots.listBase.text), "ECRET!!")
		require.NoError(t, r.submit(r.deletion(secretKey)).Wait(t.Context()))
		r.trimAndPurge()
		require.Zero(t, r.snapshots.manifest.List.Delta)
		require.False(t, r.snapshotHolds("ECRET!!"))
	})
}

func TestADamagedListIsNamedAndItsRepairAlsoReplacesTheFilesThatItHid(t *testing.T) {
	for object := range 2 {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "", protocol.Options{}).withDelta()
			want, f := r.current(), r.snapshots.manifest.List.objects()[object]
			require.NoError(t, r.options.Objects.Put(t.Context(), r.o.objectKey(f), make([]byte, f.Size)))
			require.NoError(t, r.options.Objects.Delete(t.Context(), r.tableObjects()[0]))
			damage := r.verify()
			require.Equal(t, []Damage{{Key: r.o.objectKey(f), Problem: "its checksum differs from that in its manifest"}}, damage)
			require.NoError(t, r.RewriteSnapshot(t.Context(), damage))
			r.requireOnlyTheSnapshotIsStored()
			require.NoError(t, r.reopen())
			require.Equal(t, want, r.current())

			tables := r.tableObjects()
			require.NoError(t, r.options.Objects.Delete(t.Context(), r.o.objectKey(r.snapshots.manifest.List.Base)))
			require.ErrorIs(t, r.reopen(), logtablet.ErrDataLoss)
			require.Equal(t, tables, r.tableObjects())
		})
	}
}

func FuzzFileList(f *testing.F) {
	for _, size := range []int{-1, 2, 3, 4} {
		f.Add(fmt.Appendf(nil, `[{"dir":"1/a","name":"1.sst","size":9},{"name":"OPTIONS","size":%d}]`+"\nabc", size))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		files, err := decodeList(text)
		if err != nil {
			return
		}
		text, err = encodeList(files)
		require.NoError(t, err)
		again, err := decodeList(text)
		require.NoError(t, err)
		require.Equal(t, files, again)
	})
}

// storeManifestOfRelease070 rewrites the snapshot as releases before 0.8.0 stored it: the manifest lists the files itself, and each has
// an object and one checksum.
func (r *rig) storeManifestOfRelease070() {
	s := r.snapshots
	files := slices.Clone(s.files)
	for i, f := range files {
		files[i].TailCRC = 0
		if f.isInList() {
			var err error
			files[i], err = s.putObject(r.t.Context(), f.Name, []byte(f.content))
			require.NoError(r.t, err)
		}
	}
	m := s.manifest
	m.Files = files
	m.List = nil
	require.NoError(r.t, s.replaceManifest(r.t.Context(), m))
	s.files = files
}
