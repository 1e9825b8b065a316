package registry

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
)

func TestARestoredRegistryGivesALostIDOnlyToTheSameSchema(t *testing.T) {
	restarted := func() *Registry {
		log := registrytest.Log(t, meta.NewestLevel)
		r := New(log, 0)
		require.EqualValues(t, 1, register(t, r, fixed("first", 1)).ID)
		for incarnation := range byte(2) {
			_, err := log.Do(t.Context(), meta.RegisterNode{Node: 9, ExpectedEpoch: -1, Incarnation: [16]byte{incarnation}})
			require.NoError(t, err)
		}
		return r
	}
	original, restored := restarted(), restarted()
	lost := register(t, original, fixed("payments", 2)).ID
	require.NotEqual(t, lost, register(t, restored, fixed("refunds", 3)).ID)
	require.Equal(t, lost, register(t, restored, fixed("payments", 2)).ID)

	taken := restarted()
	require.NoError(t, taken.ReserveID(t.Context(), lost))
	require.Equal(t, lost+1, register(t, taken, fixed("payments", 2)).ID)
}
