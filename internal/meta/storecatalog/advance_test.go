package storecatalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestEveryEarlierStateAdvancesToTheLastSave(t *testing.T) {
	store := mem.New()
	n := newTestNode(t, metatest.NewMemory("c"), store)
	const last = maxSegments + 10 // so some states are older than the last snapshot
	var earlier []*meta.State
	for i := range last + 1 {
		n.put("other", i)
		earlier = append(earlier, n.log.View())
		n.putAndSave("key", i)
	}
	for _, state := range append(earlier, n.log.View()) {
		advanced, err := n.Advance(t.Context(), store, state)
		require.NoError(t, err)
		pair, _ := advanced.Get("key")
		require.Equal(t, fmt.Sprint(last), string(pair.Value))
		require.GreaterOrEqual(t, advanced.Index(), state.Index())
	}
}
