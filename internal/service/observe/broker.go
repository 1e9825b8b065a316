package observe

import (
	"log/slog"
	"net"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// Broker observes the connections and requests of Kafka clients.
func Broker(registry prometheus.Registerer, log *slog.Logger) backend.Events {
	f := factory{registry, "kafka"}
	var (
		opened   = f.counter("connections_opened_total", "Connections that clients opened.")
		open     = f.gauge("connections_open", "Open connections.")
		closed   = f.counters("connections_closed_total", "Connections that ended, by reason.", "reason")
		refused  = f.counters("connections_refused_total", "Connections closed unread because of a limit, by limit.", "limit")
		accept   = f.counter("accept_failures_total", "Times that a listener could not accept a connection.")
		requests = requestMetrics{
			done:    f.counters("requests_total", "Requests answered, by API and version.", "api", "version"),
			failed:  f.counters("responses_failed_total", "Responses that could not be written in full, by API.", "api"),
			in:      f.counters("request_bytes_total", "Bytes of requests, by API.", "api"),
			out:     f.counters("response_bytes_total", "Bytes of responses, by API.", "api"),
			latency: f.histograms("request_duration_seconds", "Time from the last byte of a request to the last byte of its response, by API. A fetch waits for records.", requestBuckets, "api"),
		}
		bad     = f.counters("requests_refused_total", "Requests answered by closing the connection, by API.", "api")
		blocked = f.counter("producers_blocked_total", "Requests to object topics that filled their producer's window.")
		panics  = f.counter("panics_total", "Requests whose handling panicked. The connection was closed.")
	)
	requests.series.find = requests.find
	for _, limit := range []string{"max.connections", "max.connections.per.ip"} {
		refused.WithLabelValues(limit) // an alert cannot see the increase of a series that begins above 0
	}
	refusalLog, errorLog := ratelog.New(log), ratelog.New(log) // clients can cause these lines at will
	return backend.Events{
		ConnectionOpened: func(e backend.Connection) {
			opened.Inc()
			open.Inc()
			log.Debug("connection opened", "connection", e.ID, "remote", e.Remote)
		},
		ConnectionClosed: func(e backend.ConnectionClosed) {
			open.Dec()
			closed.WithLabelValues(string(e.Reason)).Inc()
			log.Debug("connection closed", "connection", e.ID, "remote", e.Remote, "client", e.ClientID,
				"reason", e.Reason, "requests", e.Requests, "lasted", e.Lasted, "error", e.Err)
		},
		ConnectionRefused: func(e backend.ConnectionRefused) {
			refused.WithLabelValues(e.Limit).Inc()
			refusalLog.Warn("connection refused", "remote", e.Remote, "limit", e.Limit, "open", e.Open)
		},
		AcceptFailed: func(listener net.Addr, err error) {
			accept.Inc()
			errorLog.Error("a listener could not accept a connection", "listener", listener, "error", err)
		},
		RequestDone:     requests.count,
		ProducerBlocked: func(backend.ProducerBlocked) { blocked.Inc() },
		RequestRefused: func(e backend.RequestRefused) {
			bad.WithLabelValues(apiName(e.API)).Inc()
			refusalLog.Warn("request refused", "connection", e.ID, "remote", e.Remote, "client", e.ClientID, "api", apiName(e.API),
				"key", e.Key, "version", e.Version, "bytes", e.Bytes, "error", e.Err)
		},
		AdminAction: func(e backend.AdminAction) {
			auditlog.Write(log, "admin action", "action", e.Action, "name", e.Name, "detail", e.Detail, "user", e.User, "client", e.Remote)
		},
		Panicked: func(e backend.Panicked) {
			panics.Inc()
			errorLog.Error("handling a request panicked; the connection is closed", "connection", e.ID, "remote", e.Remote,
				"client", e.ClientID, "api", apiName(e.API), "version", e.Version, "panic", e.Value, "stack", string(e.Stack))
		},
	}
}

// Queue observes the memory of requests in progress. queue is called at each scrape.
func Queue(registry prometheus.Registerer, queue func() backend.Queue) {
	f := factory{registry, "kafka"}
	f.gaugeFunc("queued_request_bytes", "Bytes of queued.max.request.bytes that requests in progress hold.",
		func() float64 { return float64(queue().Bytes) })
	f.gaugeFunc("waiting_requests", "Requests that wait, unread, because those in progress hold all of queued.max.request.bytes.",
		func() float64 { return float64(queue().Waiting) })
}

// FetchSessions registers the metrics of a server's cache of fetch sessions.
func FetchSessions(registry prometheus.Registerer, cache func() backend.FetchSessions) {
	f := factory{registry, "kafka"}
	f.gaugeFunc("fetch_sessions", "Fetch sessions, of at most max.incremental.fetch.session.cache.slots; Kafka's NumIncrementalFetchSessions.",
		func() float64 { return float64(cache().Sessions) })
	f.gaugeFunc("fetch_session_partitions", "Partitions in all fetch sessions; Kafka's NumIncrementalFetchPartitionsCached.",
		func() float64 { return float64(cache().Partitions) })
	f.counterFunc("fetch_session_evictions_total", "Fetch sessions that were unused for two minutes, or gave way to a follower's or a larger one.",
		func() float64 { return float64(cache().Evictions) })
}

type requestMetrics struct {
	done, failed, in, out *prometheus.CounterVec
	latency               *prometheus.HistogramVec
	series                seriesCache[requestKind, *requestSeries]
}

type requestKind struct {
	api     string
	version int16
}

type requestSeries struct {
	done, in, out prometheus.Counter
	latency       prometheus.Observer
}

func (m *requestMetrics) find(k requestKind) *requestSeries {
	return &requestSeries{
		done: m.done.WithLabelValues(k.api, strconv.Itoa(int(k.version))),
		in:   m.in.WithLabelValues(k.api), out: m.out.WithLabelValues(k.api), latency: m.latency.WithLabelValues(k.api),
	}
}

// count counts one request. The label values are bounded by the APIs and versions that the server knows.
func (m *requestMetrics) count(e backend.RequestDone) {
	s := m.series.of(requestKind{e.API, e.Version})
	s.done.Inc()
	s.in.Add(float64(e.BytesIn))
	s.out.Add(float64(e.BytesOut))
	s.latency.Observe(e.Latency.Seconds())
	if e.Err != nil {
		m.failed.WithLabelValues(e.API).Inc()
	}
}

// apiName is a label for an API that may be unknown.
func apiName(name string) string {
	if name == "" {
		return "unknown"
	}
	return name
}
