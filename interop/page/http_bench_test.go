package page

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/interop/harness"
	"github.com/tidemark-io/tidemark/interop/server"
)

const benchEvent = `{"user":12345,"page":"/products/oars","at":"2026-01-31T08:00:00Z","agent":"Mozilla/5.0 (X11; Linux x86_64)","total":12.5}`

// measure makes b.N calls from some goroutines. It reports their rate, their 99th percentile, and the processor time of a server, unless pid is 0.
func measure(b *testing.B, pid, callers, eventsPerCall int, call func(n int) error) {
	var before time.Duration
	if pid != 0 {
		before = harness.CPU(b, pid)
	}
	took := make([]time.Duration, b.N)
	var next atomic.Int64
	var all errgroup.Group
	b.ResetTimer()
	for range callers {
		all.Go(func() error {
			for n := int(next.Add(1)) - 1; n < b.N; n = int(next.Add(1)) - 1 {
				began := time.Now()
				if err := call(n); err != nil {
					return err
				}
				took[n] = time.Since(began)
			}
			return nil
		})
	}
	require.NoError(b, all.Wait())
	events := float64(b.N * eventsPerCall)
	b.ReportMetric(events/b.Elapsed().Seconds(), "events/s")
	slices.Sort(took)
	b.ReportMetric(took[b.N*99/100].Seconds()*1000, "p99-ms")
	if pid != 0 {
		b.ReportMetric(float64(harness.CPU(b, pid)-before)/events, "cpu-ns/event")
	}
}

// measureWithWrk is measure with wrk, which leaves more of the processors to the server than Go's client does. It runs for -benchtime.
func measureWithWrk(b *testing.B, pid, connections int, url, script string) {
	file := filepath.Join(b.TempDir(), "load.lua")
	const report = `
done = function(all, latency)
  local e = all.errors
  print("result", all.requests, all.duration, latency:percentile(99), e.connect + e.read + e.write + e.status + e.timeout)
end`
	require.NoError(b, os.WriteFile(file, []byte(script+report), 0o600))
	duration := flag.Lookup("test.benchtime").Value.String()
	before := harness.CPU(b, pid)
	out, err := exec.Command("wrk", "-t1", fmt.Sprint("-c", connections), "-d", duration, "--timeout", "30s", "-s", file, url).CombinedOutput()
	require.NoError(b, err, "%s", out)
	_, result, _ := strings.Cut(string(out), "result")
	var requests, micros, p99Micros, failures float64
	_, err = fmt.Sscan(result, &requests, &micros, &p99Micros, &failures)
	require.NoError(b, err, "%s", out)
	require.Zero(b, failures, "%s", out)
	b.ReportMetric(requests/micros*1e6, "events/s")
	b.ReportMetric(p99Micros/1000, "p99-ms")
	b.ReportMetric(float64(harness.CPU(b, pid)-before)/requests, "cpu-ns/event")
}

// clickHouseSettings takes a directory and a port. The file is also that of the users.
const clickHouseSettings = `<yandex>
	<logger><console>1</console><level>warning</level></logger>
	<path>%s/</path> <listen_host>127.0.0.1</listen_host> <http_port>%s</http_port> <mark_cache_size>100000000</mark_cache_size>
	<max_connections>1024</max_connections> <keep_alive_timeout>30</keep_alive_timeout>
	<profiles><default><date_time_input_format>best_effort</date_time_input_format></default></profiles> <quotas><default/></quotas>
	<users><default><password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota></default></users>
</yandex>`

// startClickHouse starts one with the table batches. It has a table in memory in front, single, since it refuses a part for each row.
func startClickHouse(b *testing.B) (url string, pid int) {
	addr, err := server.FreeAddr()
	require.NoError(b, err)
	_, port, _ := strings.Cut(addr, ":")
	dir := b.TempDir()
	settings := filepath.Join(dir, "config.xml")
	require.NoError(b, os.WriteFile(settings, fmt.Appendf(nil, clickHouseSettings, dir, port), 0o600))
	s := server.NewCommand("clickhouse-server", "--config-file", settings)
	require.NoError(b, s.Launch(), "run interop/setup.sh peers httpbench")
	b.Cleanup(func() { require.NoError(b, s.Kill()) })
	for _, statement := range []string{
		"create table batches (user Int64, page String, at DateTime, agent String, total Float64) engine = MergeTree order by tuple()",
		"create table single as batches engine = Buffer(default, batches, 1, 1, 10, 10000, 1000000, 10000000, 100000000)",
	} {
		require.EventuallyWithT(b, func(t *assert.CollectT) {
			status, answer := post(t, "http://"+addr, statement)
			assert.Equal(t, http.StatusOK, status, answer)
		}, time.Minute, 100*time.Millisecond)
	}
	return "http://" + addr, s.PID()
}

// BenchmarkHTTP writes a topic without an ingestion over HTTP and over Kafka, writes a table beside ClickHouse, and looks up rows. A
// server that does nothing shows what Go's HTTP client and server allow on the machine.
func BenchmarkHTTP(b *testing.B) {
	const connections, batchEvents, keys = 256, 1000, 10_000
	r := newConsoleRig(b)
	s := r.start()
	kafka := r.client(s, kgo.ProducerBatchCompression(kgo.NoCompression()))
	r.must(kadm.NewClient(kafka).CreateTopic(b.Context(), 1, 1, nil, "t"))
	rows := []byte("id,name\n")
	for id := range keys {
		rows = fmt.Appendf(rows, "%d,name %[1]d\n", id)
	}
	fill := exec.Command(r.binary, "write", "users", "--create", "--primary-key", "id", "--flight", s.FlightAddr())
	fill.Stdin = strings.NewReader(string(rows))
	r.output(fill)

	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: connections}}
	defer client.CloseIdleConnections()
	finish := func(response *http.Response, err error) error {
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		answer, err := io.ReadAll(response.Body)
		if response.StatusCode >= 300 {
			return fmt.Errorf("%s: %s", response.Status, answer)
		}
		return err
	}
	url := "http://" + s.HTTPAddr()
	clickHouse, clickHousePID := startClickHouse(b)
	idle := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer idle.Close()
	for _, load := range []struct {
		name            string
		callers, events int
	}{{"batches", 4, batchEvents}, {"single", connections, 1}} {
		body := strings.Repeat(benchEvent+"\n", load.events)
		posts := func(name string, pid int, url string) {
			b.Run(load.name+"/"+name, func(b *testing.B) {
				measure(b, pid, load.callers, load.events, func(int) error { return finish(client.Post(url, "", strings.NewReader(body))) })
			})
		}
		posts("http", s.PID(), url+"/v0/events?name=t&allow_no_table=true")
		b.Run(load.name+"/kafka", func(b *testing.B) {
			measure(b, s.PID(), load.callers, load.events, func(int) error {
				records := make([]*kgo.Record, load.events)
				for i := range records {
					records[i] = &kgo.Record{Topic: "t", Value: []byte(benchEvent)}
				}
				return kafka.ProduceSync(b.Context(), records...).FirstErr()
			})
		})
		posts("clickhouse", clickHousePID, clickHouse+"/?query=insert+into+"+load.name+"+format+JSONEachRow")
		if load.events == 1 {
			posts("nothing", 0, idle.URL)
		}
	}
	single := fmt.Sprintf("wrk.method = 'POST'; wrk.body = '%s'", benchEvent)
	b.Run("single/http-wrk", func(b *testing.B) {
		measureWithWrk(b, s.PID(), connections, url+"/v0/events?name=t&allow_no_table=true", single)
	})
	b.Run("single/nothing-wrk", func(b *testing.B) { measureWithWrk(b, os.Getpid(), connections, idle.URL, single) })
	b.Run("lookups/http", func(b *testing.B) {
		measure(b, s.PID(), 16, 1, func(n int) error { return finish(client.Get(fmt.Sprint(url, "/v0/tables/users/rows?key=", n%keys))) })
	})
	b.Run("lookups/http-wrk", func(b *testing.B) {
		measureWithWrk(b, s.PID(), 16, url, fmt.Sprintf("request = function() return wrk.format(nil, '/v0/tables/users/rows?key=' .. math.random(0, %d)) end", keys-1))
	})
	b.Run("batches/table", func(b *testing.B) { // last, since the table's lake goes on working
		body := strings.Repeat(benchEvent+"\n", batchEvents)
		send := func(int) error {
			return finish(client.Post(url+"/v0/events?name=rows&wait=true", "", strings.NewReader(body)))
		}
		require.NoError(b, send(0))
		measure(b, s.PID(), 4, batchEvents, send)
	})
}
