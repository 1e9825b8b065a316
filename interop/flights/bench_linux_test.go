package flights

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

// BenchmarkIntoPyarrow compares Flight with JSON from Apache Kafka. FLIGHTS_ROUNDS sets the rounds, of which the best counts.
func BenchmarkIntoPyarrow(b *testing.B) {
	kafka, err := server.NewKafka(install, server.KafkaOptions{Dir: b.TempDir(), Heap: "512m"})
	start(b, kafka, err)
	var figures map[string]float64
	require.NoError(b, json.Unmarshal(newWorkspace(b).python("against_kafka", kafka.Addr(), cmp.Or(os.Getenv("FLIGHTS_ROUNDS"), "12")), &figures))
	for unit, value := range figures {
		b.ReportMetric(value, unit)
	}
	b.ReportMetric(0, "ns/op")
}

// BenchmarkMemory reports peak resident memory for multiples of the flights file. The server's caches grow up to their share
// of its limit, so the limit is far below the size of the larger table.
func BenchmarkMemory(b *testing.B) {
	const flights = 336_776
	for _, copies := range []int{1, 10} {
		b.Run(fmt.Sprintf("%dx", copies), func(b *testing.B) {
			w := newWorkspace(b, "--memory-limit", "256MiB")
			w.python("unpack")
			w.run(exec.Command("sh", "-c", fmt.Sprintf("(head -1 flights.csv; for i in $(seq %d); do tail -n +2 flights.csv; done) > many.csv", copies)))
			for _, args := range [][]string{{"write", "many", "many.csv", "--create", "--null", "NA"}, {"read", "many", "--format", "parquet"}} {
				c, began := exec.Command(binary, args...), time.Now()
				c.Stdout = io.Discard
				w.run(c)
				b.ReportMetric(float64(copies*flights)/time.Since(began).Seconds(), args[0]+"-rows/s")
				b.ReportMetric(float64(c.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)/1024, args[0]+"-MiB")
			}
			b.ReportMetric(harness.PeakMiB(b, w.PID()), "server-MiB")
			b.ReportMetric(0, "ns/op")
		})
	}
}
