package lake

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

// BenchmarkOldPartitions writes one row into each of many hourly partitions under a memory limit of 256 MiB, and reads them after a
// restart. It reports the PUTs and LISTs of both, and the server's peak memory and CPU time.
func BenchmarkOldPartitions(b *testing.B) {
	for _, partitions := range []int{1000, 10_000} {
		b.Run(fmt.Sprint("log/", partitions), func(b *testing.B) { measurePartitions(b, partitions) })
		b.Run(fmt.Sprint("keyed/", partitions), func(b *testing.B) { measurePartitions(b, partitions, "--primary-key=at,id") })
	}
}

func measurePartitions(b *testing.B, partitions int, options ...string) {
	var rows strings.Builder
	rows.WriteString("id,at\n")
	for n := range partitions {
		fmt.Fprintf(&rows, "%d,%s\n", n, time.Date(2024, 1, 1, n, 0, 0, 0, time.UTC).Format(time.DateTime))
	}
	for b.Loop() {
		s := startTidemark(b, "--memory-limit=256MiB")
		run := func(input string, args ...string) string {
			c := exec.CommandContext(b.Context(), binary, append(args, "--flight="+s.FlightAddr())...)
			c.Stdin = strings.NewReader(input)
			out, err := c.Output()
			require.NoError(b, err)
			return string(out)
		}
		run("", append([]string{"table", "create", "t", "--schema=id int64, at timestamp", "--partition-by=hour(at)"}, options...)...)
		run(rows.String(), "write", "t")
		b.ReportMetric(putsAndLists(b, s), "write-requests")
		b.ReportMetric(harness.PeakMiB(b, s.PID()), "write-MiB")
		b.ReportMetric(harness.CPU(b, s.PID()).Seconds(), "write-cpu-s")

		require.NoError(b, s.Stop(b.Context()))
		require.NoError(b, s.Start(b.Context()))
		time.Sleep(10 * time.Second) // for the requests of the start
		before := putsAndLists(b, s)
		require.Equal(b, partitions, strings.Count(run("", "read", "t", "--format=jsonl"), "\n"))
		b.ReportMetric(putsAndLists(b, s)-before, "read-requests")
		b.ReportMetric(harness.PeakMiB(b, s.PID()), "read-MiB")
		b.ReportMetric(harness.CPU(b, s.PID()).Seconds(), "read-cpu-s")
	}
}

func putsAndLists(b *testing.B, s *server.Server) (sum float64) {
	response, err := http.Get("http://" + s.HTTPAddr() + "/metrics")
	require.NoError(b, err)
	defer func() { _ = response.Body.Close() }()
	metrics, err := io.ReadAll(response.Body)
	require.NoError(b, err)
	matches := regexp.MustCompile(`(?m)^tidemark_objstore_requests_total\{.*class="write".* (\S+)$`).FindAllSubmatch(metrics, -1)
	require.NotEmpty(b, matches)
	for _, match := range matches {
		value, err := strconv.ParseFloat(string(match[1]), 64)
		require.NoError(b, err)
		sum += value
	}
	return sum
}
