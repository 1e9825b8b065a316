package filter

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

// BenchmarkColumns has a plain loop over one column as its limit.
func BenchmarkColumns(b *testing.B) {
	const n = 16384
	builder, r := array.NewRecordBuilder(memory.DefaultAllocator, arrowtest.Schema("n int64, delay int64, tail string")), rand.New(rand.NewPCG(1, 2))
	for row := range n {
		builder.Field(0).(*array.Int64Builder).Append(r.Int64N(1000))
		builder.Field(1).(*array.Int64Builder).AppendValues([]int64{r.Int64N(100)}, []bool{row%40 != 0})
		builder.Field(2).(*array.StringBuilder).Append(fmt.Sprint("N", r.IntN(4000)))
	}
	rows := builder.NewRecordBatch()
	run := func(name string, f func()) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/n, "ns/row")
		})
	}
	values := rows.Column(0).(*array.Int64).Int64Values()
	run("loop", func() { keep(allRows(n), func(row int) bool { return values[row] == 7 }) })
	for _, text := range []string{"n = 7", "delay > 60", "tail = 'N1422'", "tail in ('N1', 'N22', 'N333')", "tail like '%42%'", "n < 10 or delay > 90"} {
		p, err := Compile(text, rows.Schema(), now)
		require.NoError(b, err)
		run(text, func() { selectRows(p, rows) })
	}
	for _, name := range []string{"n", "delay", "tail"} {
		run("summary of "+name, func() { new(Summary).AddRange(rows, []string{name}, 0, int(rows.NumRows())) })
	}
}
