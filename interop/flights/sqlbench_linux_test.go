package flights

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
)

// BenchmarkSQL times db.sql after a restart, beside DuckDB on local Parquet. CPU time is the sum of client and server. Run it with
// -benchtime 1x.
func BenchmarkSQL(b *testing.B) {
	b.Run("flights", func(b *testing.B) { measureSQL(b, newWorkspace(b), "flights") })
	b.Run("tpch", func(b *testing.B) {
		w := newWorkspace(b)
		w.run(install.LakePython("sql/tpch.py", cmp.Or(os.Getenv("TPCH_SCALE"), "1"), w.dir))
		measureSQL(b, w, "tpch")
	})
}

func measureSQL(b *testing.B, w workspace, data string) {
	run := func(args ...string) []byte {
		var out bytes.Buffer
		c := install.Python("bench/sql.py", args...)
		c.Dir, c.Stdout = w.dir, &out
		c.Env = append(os.Environ(), "TIDEMARK_FLIGHT="+w.FlightAddr(), "TZ=UTC")
		require.NoError(b, driver.RunPython(b.Context(), install, binary, c))
		return out.Bytes()
	}
	run("load_" + data)
	require.NoError(b, w.Stop(b.Context()))
	require.NoError(b, w.Start(b.Context()))
	var queries map[string]map[string]float64
	require.NoError(b, json.Unmarshal(run("measure_"+data, strconv.Itoa(w.PID())), &queries))
	for _, query := range slices.Sorted(maps.Keys(queries)) {
		b.Run(query, func(b *testing.B) {
			for unit, value := range queries[query] {
				b.ReportMetric(value, unit)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
