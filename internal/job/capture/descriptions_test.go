package capture

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestOnlyChangedTablesAreDecodedForADescription(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	do := func(c meta.Command) {
		_, err := log.Do(t.Context(), c)
		require.NoError(t, err)
	}
	save := func(table, stopped string) {
		var state tableState
		state.Name = table
		state.Stopped = stopped
		state.Verification = &protocol.Verification{}
		value, err := json.Marshal(state)
		require.NoError(t, err)
		do(meta.PutKv{Key: tablesPrefix("c") + table, Value: value})
	}
	var cache descriptionCache
	describe := func() []describedTable {
		tables, err := cache.of(log.View(), "c")
		require.NoError(t, err)
		return tables
	}
	do(meta.PutKv{Key: definitionPrefix + "c"})
	save("a", "")
	save("b", "")
	before := describe()
	save("b", "a reason")
	after := describe()
	require.Same(t, before[0].description.Verification, after[0].description.Verification)
	require.Equal(t, "a reason", after[1].description.Reason)

	do(meta.DeleteKv{Key: definitionPrefix + "c"})
	describe()
	require.Empty(t, cache.captures)
}
