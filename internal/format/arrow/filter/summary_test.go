package filter

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
)

// checkSummaries compares the merged summaries of two ranges of a struct's field with the plain minimum and maximum of its values.
func checkSummaries[T cmp.Ordered](t *testing.T, dataType arrow.DataType, generate func(*rand.Rand) T) {
	random := rand.New(rand.NewPCG(1, 2))
	schema := arrow.NewSchema([]arrow.Field{{Name: "s", Nullable: true, Type: arrow.StructOf(arrow.Field{Name: "f", Type: dataType, Nullable: true})}}, nil)
	const skipped, total = 3, 30
	for round := range 500 {
		builder := array.NewRecordBuilder(memory.DefaultAllocator, schema)
		parent := builder.Field(0).(*array.StructBuilder)
		field := parent.FieldBuilder(0).(interface{ AppendValues([]T, []bool) })
		from := random.IntN(total)
		to := from + 1 + random.IntN(total-from)
		want := Stats{Type: dataType, NoNulls: true, AllNull: true, NoNaNs: true}
		var values []T
		for row := -skipped; row < total; row++ {
			v, hasParent, hasField := generate(random), random.IntN(4) >= round%2, random.IntN(4) >= round%3
			parent.AppendValues([]bool{hasParent})
			field.AppendValues([]T{v}, []bool{hasField})
			switch {
			case row < from || row >= to:
			case !hasParent || !hasField:
				want.NoNulls = false
			case !slices.Contains([]T{v}, v): // NaN
				want.AllNull, want.NoNaNs = false, false
			default:
				want.AllNull = false
				values = append(values, v)
			}
		}
		rows := builder.NewRecordBatch().NewSlice(skipped, skipped+total)
		var merged Summary
		for _, r := range [][2]int{{from, (from + to) / 2}, {(from + to) / 2, to}} {
			var part Summary
			part.AddRange(rows, []string{"s", "f"}, r[0], r[1])
			merged.Merge(part)
		}
		got := merged.Stats()
		if len(values) > 0 {
			require.EqualValues(t, slices.Min(values), got.Min, "%s, round %d", dataType, round)
			require.EqualValues(t, slices.Max(values), got.Max, "%s, round %d", dataType, round)
			got.Min, got.Max = nil, nil
		}
		require.Equal(t, want, got, "round %d", round)
	}
}

func TestSummariesHaveTheExactBoundsOfTheirRanges(t *testing.T) {
	float := func(r *rand.Rand) float64 {
		return []float64{math.NaN(), math.Inf(1), math.Inf(-1), 0, r.NormFloat64()}[min(r.IntN(20), 4)]
	}
	text := func(r *rand.Rand) string {
		s := strings.Repeat("a", r.IntN(22))
		for range r.IntN(4) {
			s += []string{"\x00", "b", "é"}[r.IntN(3)]
		}
		return s
	}
	checkSummaries(t, arrow.PrimitiveTypes.Int16, func(r *rand.Rand) int16 { return int16(r.Uint32()) })
	checkSummaries(t, arrow.PrimitiveTypes.Int32, func(r *rand.Rand) int32 { return int32(r.Uint32()) })
	checkSummaries(t, arrow.PrimitiveTypes.Int64, func(r *rand.Rand) int64 { return int64(r.Uint64()) })
	checkSummaries(t, arrow.PrimitiveTypes.Uint64, (*rand.Rand).Uint64)
	checkSummaries(t, arrow.PrimitiveTypes.Float32, func(r *rand.Rand) float32 { return float32(float(r)) })
	checkSummaries(t, arrow.PrimitiveTypes.Float64, float)
	checkSummaries(t, arrow.BinaryTypes.String, text)
	checkSummaries(t, arrow.BinaryTypes.String, func(r *rand.Rand) string { return strings.Repeat("a", 14+r.IntN(5)) + "\x00b"[r.IntN(3):] })
	checkSummaries(t, arrow.BinaryTypes.String, func(*rand.Rand) string { return "" })
	checkSummaries(t, arrow.BinaryTypes.LargeString, text)
}
