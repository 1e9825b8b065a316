package convert

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// BenchmarkJSON makes rows of orders without a schema. The floats of "sensor" have 17 digits, which must be checked, and one in a
// hundred of "misfits" has an object for a number.
func BenchmarkJSON(b *testing.B) {
	const count = 1000
	order := func(i int, price string) string {
		return fmt.Sprintf(`{"id":%d,"customer":"customer-%d","item":"item-%d","count":%d,"price":%s,"paid":true,`+
			`"at":"2026-01-02T03:04:05.678Z","note":"leave it at the door"}`, 1e6+i, i, i%50, i%9, price)
	}
	for name, price := range map[string]func(int) string{
		"tidy":   func(i int) string { return fmt.Sprint(i, ".25") },
		"sensor": func(i int) string { return fmt.Sprint(math.Sqrt(float64(i) + 0.5)) },
		"misfits": func(i int) string {
			if i%100 == 99 {
				return `{"net":1}`
			}
			return fmt.Sprint(i, ".25")
		},
	} {
		b.Run(name, func(b *testing.B) {
			records := make([]Record, count)
			for i := range records {
				records[i].Value = []byte(order(i, price(i)))
			}
			c := New(protocol.IngestionSpec{}, nil, 1<<30)
			changes, err := c.Decode(b.Context(), records, nil)
			require.NoError(b, err)
			table, _, err := c.NewTable(b.Context(), records, changes)
			require.NoError(b, err)
			for b.Loop() {
				changes, err := c.Decode(b.Context(), records, table)
				require.NoError(b, err)
				rows, err := c.Assemble(b.Context(), records, changes, table, nil)
				require.NoError(b, err)
				require.Len(b, rows.Index, count)
			}
			b.ReportMetric(float64(b.N)*count/b.Elapsed().Seconds(), "records/s")
		})
	}
}
