package storecatalog

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

// A save reads its entries from the log 64 at a time.
func TestASaveHasEveryEntrySinceTheLast(t *testing.T) {
	backend, store := metatest.NewMemory("c").Join(), mem.New()
	log, err := meta.Open(t.Context(), backend, meta.Options{}) // which keeps more entries than that of a testNode
	require.NoError(t, err)
	defer func() {
		require.NoError(t, log.Close())
		require.NoError(t, backend.Close())
	}()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.log, n.o.Log = log, log
	n.putAndSave("key", "first")
	for changes := 62; changes <= 66; changes++ {
		for i := range changes {
			n.put(fmt.Sprint(i), changes)
		}
		require.NoError(t, n.Save(t.Context()))
		l, err := list(t.Context(), store, "c")
		require.NoError(t, err)
		require.False(t, l.newest().isSnapshot())
		_, loaded := loadValue(t, store, "key")
		require.NoError(t, loaded.Damage)
		require.True(t, loaded.State.SameContent(log.View(), markerKey), changes)
	}
}

func TestAppendsWaitOnlyForWhatWasRequired(t *testing.T) {
	store := faultstore.New(mem.New(), nil)
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.put("key", 1)
	n.RequireForAppend()
	require.NoError(t, n.SaveForAppend(t.Context()))
	store.SetInjector(faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied}))
	n.put("key", 2)
	require.NoError(t, n.SaveForAppend(t.Context()))
}

func TestATrimIsSavedUnlessItCanWait(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.putAndSave("key", "before")
	n.put("key", "trimmed")
	require.NoError(t, n.SaveTrim(SaveTrimsLater(t.Context())))
	value, _ := loadValue(t, store, "key")
	require.Equal(t, "before", value)
	require.NoError(t, n.SaveTrim(t.Context()))
	value, _ = loadValue(t, store, "key")
	require.Equal(t, "trimmed", value)
}

func TestALoneTrimIsSavedSoonAndLaterOnesShareASave(t *testing.T) {
	var trims trimSchedule
	now := time.Unix(1000, 0)
	require.Equal(t, trimLinger, trims.join(now))
	require.Equal(t, trimLinger/2, trims.join(now.Add(trimLinger/2)))
	saved := now.Add(trimLinger)
	require.Equal(t, trimInterval*3/4, trims.join(saved.Add(trimInterval/4)))
	require.Equal(t, trimInterval/2, trims.join(saved.Add(trimInterval/2)))
	require.Equal(t, trimLinger, trims.join(saved.Add(2*trimInterval)))
}

func TestOnlyAnObjectTopicIsSavedBeforeItsCreationIsAcknowledged(t *testing.T) {
	for _, storage := range []topicconfig.Storage{topicconfig.StorageDisk, topicconfig.StorageObject} {
		configs := map[string]string{topicconfig.StorageName: string(storage)}
		for _, c := range []meta.Command{meta.CreateTopic{Configs: configs}, meta.PlacePartitions{Configs: configs}} {
			require.Equal(t, storage == topicconfig.StorageObject, MustSave(meta.Empty(), []meta.Command{c}), "%+v", c)
		}
	}
}

func TestAnItemThatIsLongerThanItsObjectIsCorrupt(t *testing.T) {
	e, err := encoder()
	require.NoError(t, err)
	_, err = decodeObject("name", e.EncodeAll([]byte("\x04name\x04abc"), append([]byte(magic), formatVersion)), 1)
	require.ErrorIs(t, err, ErrCorrupt)
}

func TestBundlesThatAreOlderThanACorruptOneAreStillDeletedOnceReplaced(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.upgrade()
	require.NoError(t, n.attach("1", "a"))
	require.NoError(t, n.attach("1", "b"))
	corrupt := storedBundles(t, store)[0]
	require.NoError(t, store.Put(t.Context(), corrupt.key("c"), []byte("damaged")))
	n.Keeper = NewKeeper(n.o)
	require.NoError(t, n.attach("2", "a"))
	require.Equal(t, []bundle{corrupt}, storedBundles(t, store)[1:])
}

func TestNoObjectIsReadForChangesThatAreKnownAlready(t *testing.T) {
	store := faultstore.New(mem.New(), nil)
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.putAndSave("key", 1)
	n.putAndSave("key", 2)
	_, err := n.Advance(t.Context(), store, n.Saved())
	require.NoError(t, err)
	require.Zero(t, store.Count(objstore.OpGet))

	l, err := list(t.Context(), store, "c")
	require.NoError(t, err)
	byAnotherNode := l.newest()
	byAnotherNode.Sequence++
	require.Equal(t, l, append(l, byAnotherNode).chain(0))
}
