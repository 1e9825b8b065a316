package storecatalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func followedValue(t *testing.T, f *Follower) string {
	state, err := f.Load(t.Context())
	require.NoError(t, err)
	pair, _ := state.Get("key")
	return string(pair.Value)
}

func TestAFollowerReadsOnlyTheSavesThatItLacks(t *testing.T) {
	base := mem.New()
	n, store := newTestNode(t, metatest.NewMemory("c"), base), faultstore.New(base, nil)
	follower := &Follower{Store: store, Cluster: "c"}
	for i, value := range []string{"first", "second", "third"} {
		n.putAndSave("key", value)
		for range 2 {
			require.Equal(t, value, followedValue(t, follower))
			require.Equal(t, i+1, store.Count(objstore.OpGet))
		}
	}
}

// The former process saves after its successor has read the catalog. So the new generation has other entries at the same indexes.
func TestAFollowerLeavesTheLastSavesOfAGenerationForTheNextGeneration(t *testing.T) {
	store := mem.New()
	former := newTestNode(t, metatest.NewMemory("c"), store)
	former.putAndSave("key", "shared")
	_, loaded := loadValue(t, store, "key")
	for range 3 {
		former.putAndSave("key", "not taken over")
	}
	follower := &Follower{Store: store, Cluster: "c"}
	require.Equal(t, "not taken over", followedValue(t, follower))

	state, err := Apply(loaded.State, meta.PutKv{Key: "key", Value: []byte("of the successor")})
	require.NoError(t, err)
	first := segment{Generation: 1, Sequence: 1, to: state.Index()}
	data, err := encodeObject(first.name(), state.EncodeSnapshot())
	require.NoError(t, err)
	require.NoError(t, store.Put(t.Context(), clusterPrefix("c")+first.name(), data))
	require.Equal(t, "of the successor", followedValue(t, follower))
}

func TestAFollowerRefusesACatalogThatHasGoneBack(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.putAndSave("key", "first")
	n.putAndSave("key", "second")
	follower := &Follower{Store: store, Cluster: "c"}
	require.Equal(t, "second", followedValue(t, follower))
	l, err := list(t.Context(), store, "c")
	require.NoError(t, err)
	require.NoError(t, store.Delete(t.Context(), l.newest().info.Key))
	_, err = follower.Load(t.Context())
	require.ErrorIs(t, err, ErrCorrupt)
}
