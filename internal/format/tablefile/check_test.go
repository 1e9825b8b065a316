package tablefile

import (
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

func TestAReadIsTheSameWhetherItsCheckHasKeptTheRowsOrNot(t *testing.T) {
	target := arrowtest.Schema("id int64, a string")
	for _, patch := range []bool{false, true} {
		var results []string
		for _, maxKeptBytes := range []int64{0, 1 << 20} {
			var result string
			options := Options{Declared: target.Fields(), Key: []string{"id"}, Patch: patch, Note: func(text string) { result += text }}
			f, err := Open(t.Context(), "in.jsonl", strings.NewReader("{\"id\":1,\"a\":\"x\"}\n{\"id\":2}\n"), options)
			require.NoError(t, err)
			kept, err := f.Check(target, maxKeptBytes, func(arrow.RecordBatch) error { return nil })
			require.NoError(t, err)
			require.Equal(t, maxKeptBytes > 0, kept > 0)
			require.Empty(t, result)
			require.NoError(t, f.Read(target, func(rows arrow.RecordBatch) error {
				result += fmt.Sprint(arrowtest.Text(rows), f.Omitted())
				return nil
			}))
			require.NoError(t, f.Close())
			results = append(results, result)
		}
		require.Equal(t, results[0], results[1])
		require.Equal(t, patch, strings.Contains(results[0], "a:[false true]"), results[0])
		require.Equal(t, !patch, strings.Contains(results[0], `line 2 lacks "a"`), results[0])
	}
}
