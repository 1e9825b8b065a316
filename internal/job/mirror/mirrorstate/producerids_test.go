package mirrorstate

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

func TestCallersThatReserveProducerIDsAtOnceAllGetTheWholeRange(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	before := log.View()
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			ids, err := ReserveProducerIDs(t.Context(), log)
			if assert.NoError(t, err) {
				assert.False(t, ids.MayCollide(0) || ids.MayCollide(reservedIDs-1))
			}
		})
	}
	callers.Wait()
	require.Less(t, before.CountedProducerIDs(), uint64(reservedIDs))
	require.EqualValues(t, reservedIDs, log.View().CountedProducerIDs())
}
