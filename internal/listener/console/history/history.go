// Package history keeps the last hour of throughput, latency and consumer lag in memory, for the console's charts.
package history

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	span = time.Hour
	// Samples are taken more often while somebody watches, but no closer than this.
	minInterval      = 2 * time.Second
	minGroupInterval = 10 * time.Second
	maxGroups        = 2000 // 6 KiB each at most
)

// Traffic describes the interval that ends at Time (ms since 1970), in bytes per second and milliseconds.
type Traffic struct {
	Time     int64 `json:"time"`
	BytesIn  int64 `json:"bytes_in"`
	BytesOut int64 `json:"bytes_out"`
	// Object topics count as Kafka traffic above and as tablet traffic here.
	TabletIn  int64    `json:"tablet_in"`
	TabletOut int64    `json:"tablet_out"`
	P50       *float64 `json:"p50"` // nil without requests
	P99       *float64 `json:"p99"`
}

// Lag is a number of records at a time.
type Lag struct {
	Time int64 `json:"time"`
	Lag  int64 `json:"lag"`
}

// History is safe for concurrent use.
type History struct {
	registry *prometheus.Registry

	mu      sync.Mutex
	last    counters
	sampled time.Time
	traffic []Traffic
	total   []Lag
	groups  map[string][]Lag

	lags        map[string]int64 // of the last SampleLags
	lagActivity float64          // last.activity at that time
}

// New returns an empty history.
func New() *History { return &History{registry: prometheus.NewRegistry(), groups: map[string][]Lag{}} }

// SampleTraffic reads the counters, unless that was done a moment ago, and reports whether it did.
func (h *History) SampleTraffic(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	elapsed := now.Sub(h.sampled)
	if elapsed < minInterval {
		return false
	}
	c := h.read()
	rate := func(bytes float64) int64 { return int64(max(0, bytes) / elapsed.Seconds()) }
	if !h.sampled.IsZero() {
		h.traffic = append(slices.DeleteFunc(h.traffic, func(t Traffic) bool { return expired(t.Time, now) }), Traffic{
			Time: now.UnixMilli(), BytesIn: rate(c.in - h.last.in), BytesOut: rate(c.out - h.last.out),
			TabletIn: rate(c.tabletIn - h.last.tabletIn), TabletOut: rate(c.tabletOut - h.last.tabletOut),
			P50: quantile(0.5, h.last.latency, c.latency), P99: quantile(0.99, h.last.latency, c.latency),
		})
	}
	h.last, h.sampled = c, now
	return true
}

func expired(ms int64, now time.Time) bool { return now.UnixMilli()-ms > span.Milliseconds() }

// SampleLags records the lags of all groups, and forgets groups that are gone. It keeps the map.
func (h *History) SampleLags(now time.Time, lags map[string]int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.groups, func(name string, _ []Lag) bool { _, ok := lags[name]; return !ok })
	h.lags, h.lagActivity = lags, h.last.activity
	h.appendLags(now)
}

// RepeatLags records the last lags again if SampleTraffic has seen no request or append since, and reports whether it did.
func (h *History) RepeatLags(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lags == nil || h.lagActivity != h.last.activity {
		return false
	}
	h.appendLags(now)
	return true
}

func (h *History) appendLags(now time.Time) {
	var total int64
	for name, lag := range h.lags {
		total += lag
		if h.groups[name] != nil || len(h.groups) < maxGroups {
			h.groups[name] = appendLag(h.groups[name], now, lag, minGroupInterval)
		}
	}
	h.total = appendLag(h.total, now, total, minInterval)
}

func appendLag(series []Lag, now time.Time, lag int64, interval time.Duration) []Lag {
	if n := len(series); n > 0 && now.UnixMilli()-series[n-1].Time < interval.Milliseconds() {
		return series
	}
	for len(series) > 0 && expired(series[0].Time, now) {
		series = series[1:]
	}
	return append(series, Lag{now.UnixMilli(), lag})
}

// Traffic returns a copy of the samples, oldest first.
func (h *History) Traffic() []Traffic {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Traffic{}, h.traffic...)
}

// TotalLag returns a copy of the sums over all groups.
func (h *History) TotalLag() []Lag {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Lag{}, h.total...)
}

// Lag returns a copy of one group's samples.
func (h *History) Lag(group string) []Lag {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]Lag{}, h.groups[group]...)
}
