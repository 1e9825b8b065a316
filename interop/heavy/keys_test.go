//go:build peers

package heavy

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

var storeMetric = regexp.MustCompile(`(?m)^tidemark_objstore_(requests|sent_bytes)_total\S* (\S+)$`)

// storeTraffic returns the "requests" and "sent_bytes" of a server to its object store so far, and none for a peer.
func storeTraffic(b *testing.B, s tableServer) map[string]float64 {
	if s.httpAddr == "" {
		return nil
	}
	request, err := http.NewRequestWithContext(b.Context(), http.MethodGet, "http://"+s.httpAddr+"/metrics", nil)
	require.NoError(b, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(b, err)
	defer func() { _ = response.Body.Close() }()
	page, err := io.ReadAll(response.Body)
	require.NoError(b, err)
	sums := map[string]float64{}
	for _, match := range storeMetric.FindAllStringSubmatch(string(page), -1) {
		value, err := strconv.ParseFloat(match[2], 64)
		require.NoError(b, err)
		sums[match[1]] += value
	}
	return sums
}

// insertAndUse inserts some keys in random order, and then updates and looks up so many random ones.
func (f *tableFigures) insertAndUse(b *testing.B, s tableServer, keys, uses int64) {
	s.run(tableStep{operation: "create", table: "keyed", keys: keys})
	f.measure(b, s, tableStep{operation: "insert", table: "keyed", rows: keys, keys: keys})
	f.measure(b, s, tableStep{operation: "upsert", table: "keyed", first: keys, rows: uses, keys: keys})
	f.measure(b, s, tableStep{operation: "lookup", table: "keyed", first: keys + uses, rows: uses, keys: keys})
}

// BenchmarkKeys prints the server's CPU time for the rows of [BenchmarkFluss] in a primary-key table: with few keys, with ten times as
// many, with more than their share of a memory limit holds, and with ten times the limit.
// Each case has a new server, of this tree and of the last release.
// Run it on Linux with -benchtime 1x.
func BenchmarkKeys(b *testing.B) {
	release, err := driver.Env{Install: install}.Program(true)
	require.NoError(b, err)
	builds := [][2]string{{"this", binary}, {"release", release}}
	for _, c := range []struct {
		name       string
		keys, uses int64
		args       []string
	}{
		{name: "tenth", keys: 200_000, uses: 200_000},
		{name: "all", keys: 2_000_000, uses: 2_000_000},
		{name: "3million", keys: 3_000_000, uses: 1_000_000, args: []string{"--memory-limit", "1GiB"}},
		{name: wideTable, args: []string{"--memory-limit", fmt.Sprintf("%dMiB", smallLimitMiB)}},
	} {
		f := &tableFigures{sums: map[tableStep]int64{}}
		for _, build := range builds {
			b.Run(c.name+"/"+build[0], func(b *testing.B) {
				process, err := server.NewTidemark(server.TidemarkOptions{Dir: b.TempDir(), Binary: build[1], Args: c.args})
				require.NoError(b, err)
				require.NoError(b, process.Start(b.Context()))
				b.Cleanup(func() { require.NoError(b, process.Kill()) })
				s, keys := driveTidemark(b, process), scaled(c.keys)
				s.name = fmt.Sprintf("%s, %s", c.name, build[0])
				if c.name == wideTable {
					f.largeKeyedTable(b, s)
					return
				}
				f.insertAndUse(b, s, keys, scaled(c.uses))
				f.measure(b, s, tableStep{operation: "scan", table: "keyed", rows: keys})
				f.add(s, "stored MiB", storedMiB(b, s.dir))
				f.add(s, "peak MiB", harness.PeakMiB(b, s.pid))
			})
		}
	}
}
