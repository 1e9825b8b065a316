package arrowcast_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

func TestTakeReturnsTheSameValuesForLongRunsAsForSingleRows(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		all := arrowtest.Random(random)
		rows := all.NewSlice(min(random.Int64N(3), all.NumRows()), all.NumRows())
		kept := random.Float64()
		var indices []int32
		for i := range int32(rows.NumRows()) {
			if random.Float64()*random.Float64() < kept {
				indices = append(indices, i)
			}
		}
		taken, err := arrowcast.Take(rows, indices)
		require.NoError(t, err)
		lines := arrowtest.Lines(rows)
		var want []string
		for _, at := range indices {
			want = append(want, lines[at])
		}
		require.Equal(t, strings.Join(want, " "), arrowtest.Text(taken))
		for _, column := range taken.Columns() {
			require.NoError(t, array.ValidateFull(column))
		}
	}
}
