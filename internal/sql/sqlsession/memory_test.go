package sqlsession

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func TestALargeResultIsRefusedWithoutMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		usedUp := budget.New(1)
		require.NoError(t, usedUp.Acquire(t.Context(), 1))
		r := &rows{call: &call{ctx: t.Context()}, memory: Reservation{Budget: usedUp}}
		out := output{rows: r, yield: func(arrow.RecordBatch) bool { return true }}
		result := func(bytes int) arrow.RecordBatch {
			return arrowtest.Rows(t, arrowtest.Schema("note string"), `["`+strings.Repeat("x", bytes)+`"]`)
		}
		require.NoError(t, out.Send(result(1)))
		require.ErrorIs(t, out.Send(result(2*smallResultBytes)), errNoResultMemory)
	})
}
