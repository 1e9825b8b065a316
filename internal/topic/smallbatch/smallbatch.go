// Package smallbatch names the producers that an object topic holds up because their requests in flight carry little.
package smallbatch

import (
	"cmp"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/topic/producerapi"
)

const (
	// smallBytes is the size below which five batches a PUT are under 7 MB/s a partition.
	smallBytes = 64 << 10
	// trickleBytes is the size below which a producer has too little to send for any setting to matter.
	trickleBytes = 1 << 10
	// A producer is named once it was blocked this often within a period, so that a burst is not.
	namedAfter = 20
	period     = time.Minute

	logInterval = time.Hour
	maxClients  = 1000
	maxIDBytes  = 200
	maxTopics   = 32 // remembered for one client
)

// Client is a producer whose window of requests is full of small batches.
type Client struct {
	ID, Host, Topic string
	BatchBytes      int // the largest batch of its last blocked request
}

type key struct{ id, host string }

type state struct {
	client     Client
	since      time.Time // when count began
	count      int
	namedUntil time.Time
	logged     time.Time
	topics     map[string]time.Time // when it was last blocked by each
}

// Watch collects the clients of one node. It is safe for concurrent use.
type Watch struct {
	log *slog.Logger

	mu      sync.Mutex
	clients map[key]*state
	swept   time.Time
}

// New returns a watch that logs each client at most once an hour.
func New(log *slog.Logger) *Watch {
	return &Watch{log: ratelog.New(log), clients: map[key]*state{}}
}

// Events returns next, with blocked producers also reported to the watch.
func (w *Watch) Events(next broker.Events) broker.Events {
	forward := next.ProducerBlocked
	next.ProducerBlocked = func(e broker.ProducerBlocked) {
		if forward != nil {
			forward(e)
		}
		if c, log := w.count(e, time.Now()); log {
			w.log.Warn("a producer waits for the object store with all its requests in flight, and its batches are small",
				"client", c.ID, "host", c.Host, "topic", c.Topic, "batch_bytes", c.BatchBytes, "advice", producerapi.Advice)
		}
	}
	return next
}

func (w *Watch) count(e broker.ProducerBlocked, now time.Time) (c Client, log bool) {
	if e.LargestBatch >= smallBytes || e.LargestBatch < trickleBytes {
		return Client{}, false
	}
	host, _, _ := net.SplitHostPort(e.Remote.String())
	id := strings.Clone(e.ClientID[:min(len(e.ClientID), maxIDBytes)])

	w.mu.Lock()
	defer w.mu.Unlock()
	w.sweep(now)
	s := w.clients[key{id, host}]
	if s == nil {
		if len(w.clients) == maxClients {
			return Client{}, false
		}
		s = &state{topics: map[string]time.Time{}}
		w.clients[key{id, host}] = s
	}
	if now.Sub(s.since) > period {
		s.since = now
		s.count = 0
		maps.DeleteFunc(s.topics, func(_ string, at time.Time) bool { return now.Sub(at) > period })
	}
	s.count++
	if _, known := s.topics[e.Topic]; known || len(s.topics) < maxTopics {
		s.topics[e.Topic] = now
	}
	s.client = Client{ID: id, Host: host, Topic: e.Topic, BatchBytes: e.LargestBatch}
	if s.count < namedAfter {
		return Client{}, false
	}
	s.namedUntil = now.Add(period)
	if now.Sub(s.logged) < logInterval {
		return Client{}, false
	}
	s.logged = now
	return s.client, true
}

// sweep forgets the clients that have not been blocked for a while.
func (w *Watch) sweep(now time.Time) {
	if now.Sub(w.swept) < period {
		return
	}
	w.swept = now
	for k, s := range w.clients {
		if now.Sub(s.since) > 2*period && now.Sub(s.logged) > logInterval {
			delete(w.clients, k)
		}
	}
}

// Clients returns those that were held up within the last minute, sorted by id and host.
func (w *Watch) Clients() []Client {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	var named []Client
	for _, s := range w.clients {
		if now.Before(s.namedUntil) {
			named = append(named, s.client)
		}
	}
	slices.SortFunc(named, func(a, b Client) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Host, b.Host)) })
	return named
}

// Topic returns those of [Watch.Clients] that wrote to a topic, in any order.
func (w *Watch) Topic(name string) []producerapi.Slow {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	var slow []producerapi.Slow
	for _, s := range w.clients {
		if now.Before(s.namedUntil) && now.Sub(s.topics[name]) < period {
			c := s.client
			slow = append(slow, producerapi.Slow{ClientID: c.ID, Host: c.Host, BatchBytes: c.BatchBytes, Advice: producerapi.Advice})
		}
	}
	return slow
}
