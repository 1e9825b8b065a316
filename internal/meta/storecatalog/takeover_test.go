package storecatalog

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestASaveThatATakeOverHasMissedDoesNotCount(t *testing.T) {
	store := mem.New()
	var beforePut func(context.Context)
	n := newTestNode(t, metatest.NewMemory("c"), faultstore.New(store, func(op faultstore.Op) faultstore.Fault {
		if op.Kind != objstore.OpPut {
			return faultstore.Fault{}
		}
		return faultstore.Fault{Hook: beforePut}
	}))
	n.o.Exclusive = true
	generation, err := Claim(t.Context(), store, Survey{})
	require.NoError(t, err)
	_, err = n.log.Do(t.Context(), marker{Version: markerVersion, Generation: generation}.put())
	require.NoError(t, err)
	n.putAndSave("key", "saved")

	var successor *meta.State
	beforePut = func(ctx context.Context) {
		generation, err := Claim(ctx, store, Survey{Generation: generation})
		require.NoError(t, err)
		successor, err = new(Lister).TakeOver(ctx, store, "c", generation)
		require.NoError(t, err)
	}
	n.put("key", "missed")
	require.ErrorIs(t, n.Save(t.Context()), ErrTakenOver)
	require.Equal(t, []error{ErrTakenOver}, n.stale)
	pair, _ := successor.Get("key")
	require.Equal(t, "saved", string(pair.Value))
}

func TestOnlyTheNewestClaimStaysInTheStore(t *testing.T) {
	store := mem.New()
	for before := range uint64(3) {
		generation, err := Claim(t.Context(), store, Survey{Generation: before})
		require.NoError(t, err)
		require.Equal(t, before+1, generation)
	}
	n := newTestNode(t, metatest.NewMemory("c"), store)
	n.o.Exclusive = true
	_, err := n.log.Do(t.Context(), marker{Version: markerVersion, Generation: 3}.put())
	require.NoError(t, err)
	n.putAndSave("key", "saved")
	survey, err := new(Lister).Look(t.Context(), store)
	require.NoError(t, err)
	require.Len(t, survey.claims, 1)
	require.ErrorIs(t, CheckClaim(t.Context(), store, 2), ErrTakenOver)

	late, err := Claim(t.Context(), store, Survey{Generation: 1})
	require.NoError(t, err, "its key is free again")
	_, err = new(Lister).TakeOver(t.Context(), store, "c", late)
	require.ErrorIs(t, err, ErrTakenOver)
}
