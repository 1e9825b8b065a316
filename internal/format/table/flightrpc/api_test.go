package flightrpc

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASliceOfABatchKeepsTheFlagsOfItsRows(t *testing.T) {
	require.Equal(t, []int{0, 1, 1, 2}, []int{OmittedBytes(0), OmittedBytes(1), OmittedBytes(8), OmittedBytes(9)})
	whole := PutBatch{Changes: []byte{1, 2, 3}, Omitted: []byte{10, 11, 20, 21, 30, 31}}
	require.Equal(t, PutBatch{Changes: []byte{2, 3}, Omitted: []byte{20, 21, 30, 31}}, whole.Slice(1, 3, 3))
	require.Zero(t, PutBatch{}.Slice(1, 3, 3))
}

func TestOffsetZeroIsARangeAndSurvivesEncoding(t *testing.T) {
	require.False(t, Selection{Limit: new(int64(1)), Filter: "a = 1"}.HasRange())
	for _, text := range []string{`{"offset":0}`, `{"timestamp":0}`, `{"to":0}`, `{"to_timestamp":0}`} {
		var s Selection
		require.NoError(t, json.Unmarshal([]byte(text), &s))
		require.True(t, s.HasRange(), text)
		encoded, err := json.Marshal(s)
		require.NoError(t, err)
		require.Equal(t, text, string(encoded))
	}
}
