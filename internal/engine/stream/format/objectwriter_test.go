package format

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLargePayloadsAreWrittenAmongSmallOnesWithoutACopy(t *testing.T) {
	var object bytes.Buffer
	w := NewObjectWriter(&object, 2*uncopiedBytes)
	var records []Record
	for i, size := range []int{uncopiedBytes, 10, uncopiedBytes + 1, 20, uncopiedBytes, 30} {
		records = append(records, Record{Stream: 1, Base: int64(i), Count: 1, Payload: bytes.Repeat([]byte{byte(i)}, size)})
		require.NoError(t, w.Add(records[i]))
	}
	require.NoError(t, w.Close())
	require.Less(t, cap(w.buf), uncopiedBytes)
	index, decoded, err := DecodeObject("object", object.Bytes())
	require.NoError(t, err)
	require.Len(t, index, 2)
	require.Equal(t, records, decoded)
}
