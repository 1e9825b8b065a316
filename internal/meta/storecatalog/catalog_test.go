package storecatalog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

type testNode struct {
	*Keeper
	t     *testing.T
	log   *meta.Log
	stale []error
}

func newTestNode(t *testing.T, storage *metatest.Memory, store objstore.Store) *testNode {
	backend := storage.Join()
	log, err := meta.Open(t.Context(), backend, meta.Options{SnapshotEvery: 50})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, log.Close())
		require.NoError(t, backend.Close())
	})
	n := &testNode{t: t, log: log}
	n.Keeper = NewKeeper(Options{
		Log: log, URL: "mem://", Stale: func(err error) { n.stale = append(n.stale, err) },
		Store: func(context.Context) (objstore.Store, error) { return store, nil },
	})
	return n
}

func (n *testNode) put(key string, value any) {
	err := meta.ErrOutcomeUnknown
	for errors.Is(err, meta.ErrOutcomeUnknown) { // another node's snapshot may replace the entry before this one reads it
		_, err = n.log.Do(n.t.Context(), meta.PutKv{Key: key, Value: fmt.Append(nil, value)})
	}
	require.NoError(n.t, err)
}

func (n *testNode) putAndSave(key string, value any) {
	n.put(key, value)
	require.NoError(n.t, n.Save(n.t.Context()))
}

func loadValue(t *testing.T, store objstore.Store, key string) (string, Loaded) {
	loaded, err := Load(t.Context(), store, "c", nil)
	require.NoError(t, err)
	pair, _ := loaded.State.Get(key)
	return string(pair.Value), loaded
}

func TestEverySaveCanBeLoadedAndTheCatalogStaysSmall(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	for i := range 4 * maxSegments {
		n.putAndSave("key", i)
		if i%13 == 0 {
			value, loaded := loadValue(t, store, "key")
			require.NoError(t, loaded.Damage)
			require.Equal(t, fmt.Sprint(i), value)
		}
		l, err := list(t.Context(), store, "c")
		require.NoError(t, err)
		require.LessOrEqual(t, len(l), 2*(maxSegments+1))
	}
}

func TestALargeSnapshotIsSavedLessOften(t *testing.T) {
	continues := func(snapshotBytes int64, segments int) bool {
		chain := make(listing, 1+segments)
		chain[0].info.Size = snapshotBytes
		return !chain.isFull()
	}
	require.False(t, continues(1000, maxSegments))
	require.True(t, continues(1<<20, maxSegments))
	require.False(t, continues(1<<30, maxLargeSegments))
}

func TestNodesSaveConcurrently(t *testing.T) {
	storage, store := metatest.NewMemory("c"), mem.New()
	var all sync.WaitGroup
	for id := range 3 {
		n := newTestNode(t, storage, store)
		all.Go(func() {
			for i := range 60 {
				n.putAndSave(fmt.Sprint(id), i)
			}
		})
	}
	all.Wait()
	for id := range 3 {
		value, loaded := loadValue(t, store, fmt.Sprint(id))
		require.NoError(t, loaded.Damage)
		require.Equal(t, "59", value)
	}
}

func TestNothingIsSavedUnlessItIsNeeded(t *testing.T) {
	store := faultstore.New(mem.New(), nil)
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.putAndSave("key", 1)
	store.SetInjector(faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied}))
	require.NoError(t, n.Save(t.Context()), "the marker is no change")
	n.put("key", 2)
	require.NoError(t, n.SaveForAppend(t.Context()), "rows do not depend on pairs")
	n.RequireForAppend()
	require.ErrorIs(t, n.SaveForAppend(t.Context()), objstore.ErrDenied)
}

func TestRowsWaitUntilTheCatalogHasTheLevelOfTheirFormat(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	member, err := meta.Join(t.Context(), n.log, meta.MemberOptions{Node: 1, Slots: 1, Announce: true})
	require.NoError(t, err)
	defer member.Close()
	for _, level := range []meta.Level{meta.LevelRelease060, meta.LevelRelease070} {
		require.NoError(t, member.RaiseLevel(t.Context(), level))
		require.NoError(t, n.SaveForAppend(t.Context()))
		_, loaded := loadValue(t, store, "key")
		require.Equal(t, level, loaded.State.Level())
	}
}

func TestMetadataThatWentBackNeverCatchesUpByItself(t *testing.T) {
	store := mem.New()
	newTestNode(t, metatest.NewMemory("c"), store).putAndSave("key", "new")
	old := newTestNode(t, metatest.NewMemory("c"), store)
	for i := range 20 {
		old.put("key", i)
		require.True(t, IsStale(old.Save(t.Context())))
	}
	require.ErrorContains(t, old.stale[0], "tidemark recover")
	value, _ := loadValue(t, store, "key")
	require.Equal(t, "new", value)
}

func TestARecoveredStateIsStaleIfTheClusterWentOn(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.putAndSave("key", 1)
	_, loaded := loadValue(t, store, "key")
	require.NoError(t, Check(t.Context(), store, "c", loaded.State))
	n.putAndSave("key", 2)
	require.True(t, IsStale(Check(t.Context(), store, "c", loaded.State)))
}

func TestDamageIsReportedWithWhatCanBeRead(t *testing.T) {
	for name, damage := range map[string]func(objstore.Store, string) error{
		"missing": func(s objstore.Store, key string) error { return s.Delete(t.Context(), key) },
		"changed": func(s objstore.Store, key string) error {
			data, err := s.Get(t.Context(), key)
			require.NoError(t, err)
			data[len(data)/2]++
			return s.Put(t.Context(), key, data)
		},
	} {
		store := mem.New()
		n := newTestNode(t, metatest.NewMemory("c"), store)
		for i := range 4 {
			n.putAndSave("key", i)
		}
		l, err := list(t.Context(), store, "c")
		require.NoError(t, err)
		require.NoError(t, damage(store, l[2].info.Key))
		value, loaded := loadValue(t, store, "key")
		require.ErrorIs(t, loaded.Damage, ErrCorrupt, name)
		require.Equal(t, "1", value, name)
	}
}

func TestAKnownStateIsUsedIfLessOfTheCatalogCanBeRead(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	var states []*meta.State
	for i := range 5 {
		n.putAndSave("key", i)
		states = append(states, n.log.View())
	}
	l, err := list(t.Context(), store, "c")
	require.NoError(t, err)
	require.NoError(t, store.Delete(t.Context(), l[2].info.Key))
	for known, want := range map[int]string{0: "1", 3: "3"} {
		loaded, err := Load(t.Context(), store, "c", states[known])
		require.NoError(t, err)
		require.ErrorContains(t, loaded.Damage, "the object before "+l[3].name()+" is missing")
		pair, _ := loaded.State.Get("key")
		require.Equal(t, want, string(pair.Value))
		require.NoError(t, Check(t.Context(), store, "c", loaded.State))
	}
}

func TestTwoRenewalsEraseWhatWasRemoved(t *testing.T) {
	store := faultstore.New(mem.New(), nil)
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.putAndSave("key", "secret")
	n.putAndSave("other", "secret")
	n.putAndSave("key", "public")
	n.put("other", "public")
	require.NoError(t, n.Renew(t.Context()))
	require.NoError(t, n.Renew(t.Context()))
	l, err := list(t.Context(), store, "c")
	require.NoError(t, err)
	require.Len(t, l, 2)
	for _, s := range l {
		require.True(t, s.isSnapshot())
		state, _, err := replayChain(t.Context(), store, nil, listing{s})
		require.NoError(t, err)
		require.NotContains(t, string(state.EncodeSnapshot()), "secret")
	}
	store.SetInjector(faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied}))
	require.NoError(t, n.Renew(t.Context()), "an idle cluster saves nothing")
	n.put("key", "changed")
	require.ErrorIs(t, n.Renew(t.Context()), objstore.ErrDenied)
}

func TestAnObjectOfANewerVersionIsRefused(t *testing.T) {
	_, err := decodeObject("name", []byte(magic+"\x02"), 1)
	require.ErrorContains(t, err, "version 2")
	require.NotErrorIs(t, err, ErrCorrupt)
}

func TestAnAttachmentComesBackInTheMetadata(t *testing.T) {
	store, value := mem.New(), bytes.Repeat([]byte("abc"), meta.MaxValueBytes)
	n := newTestNode(t, metatest.NewMemory("c"), store)
	require.NoError(t, n.attach(string(value), "a"))
	state, damage, err := WithAttachments(t.Context(), store, "c", meta.Empty())
	require.NoError(t, err)
	require.NoError(t, damage)
	require.Equal(t, value, Recovered(state, "a"))
	state, err = Apply(state, Forget(state, "a")...)
	require.NoError(t, err)
	require.Nil(t, Recovered(state, "a"))
}

func TestOnlyChangesOfTheStoresDataWaitForIt(t *testing.T) {
	onStore := map[string]string{"tidemark.storage": "object"}
	state, err := Apply(meta.Empty(),
		meta.CreateTopic{ID: meta.TopicID{1}, Name: "disk", Partitions: 1},
		meta.CreateTopic{ID: meta.TopicID{2}, Name: "object", Partitions: 1, Configs: onStore})
	require.NoError(t, err)
	deleting := func(key string) meta.Command { return meta.ChangeTables{Delete: []meta.DeleteKv{{Key: key}}} }
	for _, c := range []meta.Command{meta.DropTable{}, meta.DeleteTopic{ID: meta.TopicID{2}}, meta.CasKv{Key: "tables/options/1"}, deleting("captures/a")} {
		require.True(t, MustSave(state, []meta.Command{c}), "%+v", c)
	}
	for _, c := range []meta.Command{meta.DeleteTopic{ID: meta.TopicID{1}}, meta.PutKv{Key: "security/users/a"}, marker{}.put(), deleting("tiered/01/0")} {
		require.False(t, MustSave(state, []meta.Command{c}), "%+v", c)
	}
}

func TestASaveThatWaitsForTheStoreBlocksNoOther(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.put("key", 1)
	started := false
	n.o.Store = func(ctx context.Context) (objstore.Store, error) {
		if started {
			return store, nil
		}
		started = true
		return store, n.Save(ctx) // as the start of the stream engine does, which the first caller waits for
	}
	require.NoError(t, n.Save(t.Context()))
	value, _ := loadValue(t, store, "key")
	require.Equal(t, "1", value)
}
