package lake

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/server"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// distantStore returns the URL of a bucket whose requests each take 40 ms longer.
func distantStore(b *testing.B) string {
	s3, err := server.NewSeaweed(install, b.TempDir())
	require.NoError(b, err)
	start(b, s3)
	_, err = server.MakeSeaweedBucket(b.Context(), s3.Addr(), "tidemark")
	require.NoError(b, err)
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s3.Addr()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(40 * time.Millisecond)
		forward.ServeHTTP(w, r)
	}))
	b.Cleanup(proxy.Close)
	return server.SeaweedBucket(proxy.Listener.Addr().String(), "tidemark")
}

// BenchmarkLoad compares the median times of a load that needs a round for one row, a load that needs none, and a sync of one row.
func BenchmarkLoad(b *testing.B) {
	b.Run("directory", func(b *testing.B) { measureLoads(b, startTidemark(b)) })
	b.Run("40ms", func(b *testing.B) { measureLoads(b, startTidemark(b, "--store", distantStore(b))) })
}

func measureLoads(b *testing.B, s *server.Server) {
	client, err := tableclient.Dial(s.FlightAddr())
	require.NoError(b, err)
	defer func() { _ = client.Close() }()
	schema := arrowtest.Schema("n int64")
	_, err = client.CreateTable(b.Context(), "t", schema, protocol.Options{Lake: true, LakeFreshnessMs: time.Hour.Milliseconds()})
	require.NoError(b, err)
	write := func() {
		w, err := client.NewWriter(b.Context(), "t", tableclient.WriterOptions{})
		require.NoError(b, err)
		require.NoError(b, w.Write(arrowtest.Rows(b, schema, "[1]")))
		require.NoError(b, w.Close())
	}
	sync := func() {
		_, err := client.SyncTable(b.Context(), "t")
		require.NoError(b, err)
	}
	load := func() {
		answer, err := http.Get("http://" + s.HTTPAddr() + "/iceberg/v1/namespaces/default/tables/t")
		require.NoError(b, err)
		defer func() { _ = answer.Body.Close() }()
		_, err = io.Copy(io.Discard, answer.Body)
		require.NoError(b, err)
		require.Equal(b, http.StatusOK, answer.StatusCode)
	}
	times := map[string][]time.Duration{}
	measure := func(name string, run func()) {
		began := time.Now()
		run()
		times[name] = append(times[name], time.Since(began))
	}
	for b.Loop() {
		write()
		measure("sync-ms", sync)
		write()
		measure("load-ms", load)
		measure("current-load-ms", load)
		time.Sleep(time.Second) // after which a load may cause a round again
	}
	for name, all := range times {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2].Seconds()*1000, name)
	}
}

// BenchmarkSortedLake reports the figures of bench/lake_sorted.py.
func BenchmarkSortedLake(b *testing.B) {
	s := startTidemark(b)
	var out bytes.Buffer
	c := install.OldestDuckDBPython("bench/lake_sorted.py", strconv.Itoa(s.PID()))
	c.Dir, c.Stdout = b.TempDir(), &out
	c.Env = append(os.Environ(), "TIDEMARK_FLIGHT="+s.FlightAddr(), "LAKE_CATALOG=http://"+s.HTTPAddr()+"/iceberg")
	require.NoError(b, driver.RunPython(b.Context(), install, binary, c))
	var figures map[string]float64
	require.NoError(b, json.Unmarshal(out.Bytes(), &figures))
	for unit, value := range figures {
		b.ReportMetric(value, unit)
	}
}
