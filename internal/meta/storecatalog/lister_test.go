package storecatalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/storehistory"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// withHistory returns a node that has saved so often that its deleted segments fill several pages.
func withHistory(t *testing.T) (*testNode, *metatest.Memory, *faultstore.Store) {
	storage, store := metatest.NewMemory("c"), faultstore.New(storehistory.New(mem.New(), 2*maxSegments), nil)
	n := newTestNode(t, storage, store)
	for i := range 10 * maxSegments {
		n.putAndSave("key", i)
	}
	return n, storage, store
}

func TestSavesDoNotScanDeletedSegments(t *testing.T) {
	n, storage, store := withHistory(t)
	listings := func(work func()) int {
		before := store.Count(objstore.OpList)
		work()
		return store.Count(objstore.OpList) - before
	}
	require.Equal(t, 1, listings(func() { n.putAndSave("key", "running") }))
	restarted := newTestNode(t, storage, store)
	require.Equal(t, 2, listings(func() { restarted.putAndSave("key", "restarted") }))
	follower := Follower{Store: store, Cluster: "c"}
	require.Equal(t, 2, listings(func() {
		state, err := follower.Load(t.Context())
		require.NoError(t, err)
		pair, _ := state.Get("key")
		require.Equal(t, "restarted", string(pair.Value))
	}))
	l, err := list(t.Context(), store, "c")
	require.NoError(t, err)
	require.LessOrEqual(t, len(l), 2*(maxSegments+1))
}

func TestAWrongStartHidesNoSave(t *testing.T) {
	_, _, store := withHistory(t)
	l, err := list(t.Context(), store, "c")
	require.NoError(t, err)
	require.False(t, l.newest().isSnapshot())
	from := func(sequence uint64) string { return fmt.Sprintf(`{"cluster":"c","from":{"sequence":%d}}`, sequence) }
	for _, start := range []string{from(l.newest().Sequence), from(1 << 40), `{"cluster":"other","from":{"generation":9}}`, "damaged"} {
		require.NoError(t, store.Put(t.Context(), startKey, []byte(start)))
		follower := Follower{Store: store, Cluster: "c"}
		state, err := follower.Load(t.Context())
		require.NoError(t, err, start)
		require.Equal(t, l.newest().to, state.Index(), start)
	}
}

func TestOldMetadataIsStaleInAStoreWithAHistory(t *testing.T) {
	_, _, store := withHistory(t)
	restored := newTestNode(t, metatest.NewMemory("c"), store)
	restored.put("key", "restored")
	require.True(t, IsStale(restored.Save(t.Context())))
}

func TestASweepDeletesWhatListingsLeaveOut(t *testing.T) {
	n, storage, store := withHistory(t)
	late := clusterPrefix("c") + segment{Sequence: 1, from: 1, to: 1}.name()
	require.NoError(t, store.Put(t.Context(), late, nil))
	n.upgrade()
	require.NoError(t, n.attach("of the former process", "a"))
	restarted := newTestNode(t, storage, store)
	restarted.put("key", "restarted")
	require.NoError(t, restarted.attach("of the next process", "a"))
	require.Len(t, storedBundles(t, store), 2)
	before, err := list(t.Context(), store, "c")
	require.NoError(t, err)

	require.NoError(t, restarted.Sweep(t.Context()))
	after, err := list(t.Context(), store, "c")
	require.NoError(t, err)
	require.Equal(t, late, before[0].info.Key)
	require.Equal(t, before[1:], after)
	require.Len(t, storedBundles(t, store), 1)
}
