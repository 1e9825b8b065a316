package flights

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkSQL times four queries through db.sql after a restart, beside DuckDB on local Parquet. Run it with -benchtime 1x.
func BenchmarkSQL(b *testing.B) {
	for _, lake := range []bool{false, true} {
		b.Run(fmt.Sprint("lake=", lake), func(b *testing.B) {
			w := newWorkspace(b)
			w.run(install.Python("sql_bench.py", "load", strconv.FormatBool(lake)))
			if lake {
				w.run(exec.Command(binary, "table", "sync", "flights"))
			}
			require.NoError(b, w.Stop(b.Context()))
			require.NoError(b, w.Start(b.Context()))
			var queries map[string]map[string]float64
			require.NoError(b, json.Unmarshal(w.run(install.Python("sql_bench.py", "measure", strconv.Itoa(w.PID()))), &queries))
			for query, figures := range queries {
				for unit, value := range figures {
					b.ReportMetric(value, query+"-"+unit)
				}
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
