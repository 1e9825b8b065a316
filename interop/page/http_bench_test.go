package page

import (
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

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

const benchEvent = `{"user":12345,"page":"/products/oars","at":"2026-01-31T08:00:00Z","agent":"Mozilla/5.0 (X11; Linux x86_64)","total":12.5}`

// measure makes b.N calls from some goroutines. It reports their rate, their 99th percentile, and the processor time of a server, unless pid is 0.
func measure(b *testing.B, pid, callers, eventsPerCall int, call func(n int) error) {
	var before time.Duration
	if pid != 0 {
		before = cpuTime(b, pid)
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
		b.ReportMetric(float64(cpuTime(b, pid)-before)/events, "cpu-ns/event")
	}
}

// syncingServer only writes and syncs each body.
func syncingServer(b *testing.B) string {
	file, err := os.OpenFile(filepath.Join(b.TempDir(), "bodies"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(b, err)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(file, r.Body); err != nil || file.Sync() != nil {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	b.Cleanup(func() {
		s.Close()
		require.NoError(b, file.Close())
	})
	return s.URL
}

// BenchmarkHTTP writes a topic without an ingestion over HTTP and over Kafka, beside a server that only syncs, and looks up rows.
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
	url, baseline := "http://"+s.HTTPAddr(), syncingServer(b)
	for _, load := range []struct {
		name            string
		callers, events int
	}{{"batches", 4, batchEvents}, {"single", connections, 1}} {
		body := strings.Repeat(benchEvent+"\n", load.events)
		b.Run(load.name+"/http", func(b *testing.B) {
			measure(b, s.PID(), load.callers, load.events, func(int) error { return finish(client.Post(url+"/v0/events?name=t", "", strings.NewReader(body))) })
		})
		b.Run(load.name+"/kafka", func(b *testing.B) {
			measure(b, s.PID(), load.callers, load.events, func(int) error {
				records := make([]*kgo.Record, load.events)
				for i := range records {
					records[i] = &kgo.Record{Topic: "t", Value: []byte(benchEvent)}
				}
				return kafka.ProduceSync(b.Context(), records...).FirstErr()
			})
		})
		b.Run(load.name+"/sync-only", func(b *testing.B) {
			measure(b, 0, load.callers, load.events, func(int) error { return finish(client.Post(baseline, "", strings.NewReader(body))) })
		})
	}
	b.Run("lookups", func(b *testing.B) {
		measure(b, s.PID(), 16, 1, func(n int) error { return finish(client.Get(fmt.Sprint(url, "/v0/tables/users/rows?key=", n%keys))) })
	})
}
