package arrowbatch_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch/arrowtest"
)

func TestDecodeAllJoinsSlicedAndCompressedMessages(t *testing.T) {
	schema := arrowtest.Schema("a int16, l list<int64>, s string, b bool, n int64, t string, d decimal(20, 2)")
	rows := arrowtest.Rows(t, schema, `[1,[1,2],"one",true,null,"x",1.5] [2,[],"",false,2,null,2.5] [3,null,"three",true,3,"z",3.5] [4,[4],"4",true,4,"",4.5]`)
	var messages []arrowbatch.Message
	for i, codec := range []arrowbatch.Codec{arrowbatch.None, arrowbatch.Zstd, arrowbatch.None} {
		bounds := []int64{0, 1, 2, 4}
		m, err := arrowbatch.NewMessage(rows.NewSlice(bounds[i], bounds[i+1]), codec)
		require.NoError(t, err)
		messages = append(messages, m)
	}
	joined, err := arrowbatch.DecodeAll(schema, messages)
	require.NoError(t, err)
	require.Equal(t, arrowtest.Text(rows), arrowtest.Text(joined))

	messages[1], err = messages[1].Project(schema, []int{0})
	require.NoError(t, err)
	_, err = arrowbatch.DecodeAll(schema, messages)
	require.ErrorIs(t, err, arrowbatch.ErrCorrupt)
}
