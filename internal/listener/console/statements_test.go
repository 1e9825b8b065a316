package console

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStatementRunsOnceAndOnlyItsCallerCancelsIt(t *testing.T) {
	var all statements
	key := statementKey{"ana", "1"}
	ctx, end, err := all.begin(t.Context(), key)
	require.NoError(t, err)
	_, _, err = all.begin(t.Context(), key)
	require.ErrorIs(t, err, errRepeated)

	require.False(t, all.cancel(statementKey{"bob", "1"}))
	require.NoError(t, ctx.Err())
	require.True(t, all.cancel(key))
	require.ErrorIs(t, context.Cause(ctx), errCancelled)

	end()
	require.False(t, all.cancel(key))
	_, _, err = all.begin(t.Context(), key)
	require.ErrorIs(t, err, errRepeated)
}

func TestOnlyTheLatestStatementsAreRemembered(t *testing.T) {
	var all statements
	for i := range 2 * rememberedStatements {
		_, end, err := all.begin(t.Context(), statementKey{"ana", fmt.Sprint(i)})
		require.NoError(t, err)
		end()
	}
	require.Len(t, all.cancels, rememberedStatements)
}
