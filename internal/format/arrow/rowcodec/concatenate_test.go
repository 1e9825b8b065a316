package rowcodec_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

func TestSlicesWithNullsAreConcatenatedAsArrowDoes(t *testing.T) {
	const length = 40
	random := rand.New(rand.NewPCG(1, 2))
	numbers, texts := array.NewInt32Builder(memory.DefaultAllocator), array.NewStringBuilder(memory.DefaultAllocator)
	for range length { // with values under the nulls
		valid := []bool{random.IntN(4) > 0}
		numbers.AppendValues([]int32{random.Int32()}, valid)
		texts.AppendValues([]string{strings.Repeat("é", random.IntN(3))}, valid)
	}
	for _, whole := range []arrow.Array{numbers.NewArray(), texts.NewArray()} {
		for range 200 {
			parts := make([]arrow.Array, 3)
			for i := range parts {
				from := random.Int64N(length)
				parts[i] = array.NewSlice(whole, from, min(from+random.Int64N(12), length))
			}
			want, err := array.Concatenate(parts, memory.DefaultAllocator)
			require.NoError(t, err)
			got := rowcodec.Concatenate(parts...)
			require.True(t, array.Equal(want, got), "%v is not %v", got, want)
		}
	}
}
