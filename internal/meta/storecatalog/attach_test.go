package storecatalog

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

const attachmentKeys = Prefix + "c/" + attachmentDir

func (n *testNode) upgrade() {
	_, err := n.log.Do(n.t.Context(), meta.RegisterNode{Node: 1, ExpectedEpoch: -1})
	require.NoError(n.t, err)
	_, err = n.log.Do(n.t.Context(), meta.AnnounceLevel{Node: 1, Level: meta.LevelRebuild})
	require.NoError(n.t, err)
	_, err = n.log.Do(n.t.Context(), meta.RaiseLevel{Level: meta.LevelRebuild, Nodes: []int32{1}})
	require.NoError(n.t, err)
}

func (n *testNode) attach(value string, names ...string) error {
	values := map[string][]byte{}
	for _, name := range names {
		values[name] = []byte(value)
	}
	return n.Attach(n.t.Context(), 1, n.log.View(), values)
}

func recoverAttachments(t *testing.T, store objstore.Store) *meta.State {
	state, damage, err := WithAttachments(t.Context(), store, "c", meta.Empty())
	require.NoError(t, err)
	require.NoError(t, damage)
	return state
}

func storedBundles(t *testing.T, store objstore.Store) []bundle {
	all, err := listBundles(t.Context(), store, "c")
	require.NoError(t, err)
	return all
}

func TestTheLastSaveOfTheLatestOwnerComesBack(t *testing.T) {
	const nodes, attachments = 3, 8
	type view struct {
		state  *meta.State
		owners [attachments]int32
	}
	faults := []faultstore.Injector{
		faultstore.When(faultstore.Matching(objstore.OpPut, attachmentKeys+"*"), faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied, After: true})),
		faultstore.When(faultstore.Matching(objstore.OpDelete, attachmentKeys+"*"), faultstore.Always(faultstore.Fault{Err: objstore.ErrDenied})),
		nil, nil, nil,
	}
	for seed := range sweep.Seeds(t, sweep.Count(2, 4)) {
		random := rand.New(rand.NewPCG(seed, 0))
		store := faultstore.New(mem.New(), nil)
		n := newTestNode(t, metatest.NewMemory("c"), store)
		n.upgrade()
		current := view{state: n.log.View()}
		keepers := [nodes]*Keeper{NewKeeper(n.o), NewKeeper(n.o), NewKeeper(n.o)}
		views := [nodes]view{current, current, current}
		var want [attachments][]byte
		var wantIndex [attachments]uint64
		for step := range 300 {
			node := random.Int32N(nodes)
			switch random.IntN(10) {
			case 0, 1: // the former owner does not learn of it yet
				n.put("election", step)
				current.state = n.log.View()
				current.owners[random.IntN(attachments)] = node
				views[node] = current
			case 2: // a restart
				keepers[node] = NewKeeper(n.o)
			}
			values := map[string][]byte{}
			for i, owner := range views[node].owners {
				if owner != node || random.IntN(2) == 0 {
					continue
				}
				value := fmt.Append(nil, step)
				values[fmt.Sprint(i)] = value
				if index := views[node].state.Index(); index >= wantIndex[i] {
					want[i], wantIndex[i] = value, index
				}
			}
			store.SetInjector(faults[random.IntN(len(faults))])
			if err := keepers[node].Attach(t.Context(), node, views[node].state, values); err != nil {
				require.ErrorIs(t, err, objstore.ErrDenied)
			}
			state := recoverAttachments(t, store)
			for i := range want {
				require.Equal(t, want[i], Recovered(state, fmt.Sprint(i)), "seed %d, step %d, attachment %d", seed, step, i)
			}
		}

		store.SetInjector(nil)
		n.Keeper = keepers[1]
		n.put("election", "last")
		for range savesPerListing + 1 {
			require.NoError(t, n.attach("last", "0", "1", "2", "3", "4", "5", "6", "7"))
		}
		require.Len(t, storedBundles(t, store), 1, "what other nodes and failures have left is deleted")
	}
}

func TestSingleAttachmentsOfAnEarlierReleaseAreReadAndReplaced(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	single := func(name string) []byte {
		data, err := encodeObject("attachments/"+name, []byte("old"))
		require.NoError(t, err)
		return data
	}
	for _, name := range []string{"a", "b"} {
		require.NoError(t, store.Put(t.Context(), "tidemark-catalog/c/attachments/"+name, single(name)))
	}

	n.upgrade()
	require.NoError(t, n.attach("new", "a", "c"))
	require.Len(t, storedBundles(t, store), 2, "the replaced object is deleted")
	require.NoError(t, store.Put(t.Context(), attachmentKeys+"a", single("a")), "a late PUT of an earlier owner")
	state := recoverAttachments(t, store)
	require.Equal(t, "new", string(Recovered(state, "a")))
	require.Equal(t, "old", string(Recovered(state, "b")))
}

func TestACorruptBundleIsReportedAndStopsNoSave(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.upgrade()
	require.NoError(t, n.attach("1", "a"))
	require.NoError(t, store.Put(t.Context(), storedBundles(t, store)[0].key("c"), []byte("damaged")))
	n.Keeper = NewKeeper(n.o)
	require.NoError(t, n.attach("2", "b"))
	state, damage, err := WithAttachments(t.Context(), store, "c", meta.Empty())
	require.NoError(t, err)
	require.ErrorIs(t, damage, ErrCorrupt)
	require.Equal(t, "2", string(Recovered(state, "b")))
}

func TestABundleOfLostMetadataIsReplacedOnlyInALaterGeneration(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.upgrade()
	lost := bundle{index: 1000, sequence: 1, count: 1}
	require.NoError(t, lost.write(t.Context(), store, "c", map[string][]byte{"a": []byte("old")}))
	require.ErrorContains(t, n.attach("new", "a"), lost.name())

	l, err := list(t.Context(), store, "c")
	require.NoError(t, err)
	_, err = n.log.Do(t.Context(), marker{Version: markerVersion, Generation: 1, RecoveredFrom: l.newest().position}.put())
	require.NoError(t, err)
	require.NoError(t, n.attach("new", "a"))
	require.Equal(t, "new", string(Recovered(recoverAttachments(t, store), "a")))
}
