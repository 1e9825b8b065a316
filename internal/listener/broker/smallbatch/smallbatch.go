// Package smallbatch names the clients that the object store holds up because their requests in flight carry little: producers with
// small batches, and consumers that wait for each commit.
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

	"github.com/tidemark-io/tidemark/internal/base/ratelog"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/producerapi"
	"github.com/tidemark-io/tidemark/internal/service/backend"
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
	// IsSerial says that it waits for the answer to each request.
	IsSerial bool
}

// Advice returns what helps the producer.
func (c Client) Advice() string {
	if c.IsSerial {
		return producerapi.SerialAdvice
	}
	return producerapi.Advice
}

// key is a producer, or a consumer in a group.
type key struct {
	id, host   string
	isConsumer bool
	group      string
}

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

// Events returns next, with blocked clients also reported to the watch.
func (w *Watch) Events(next backend.Events) backend.Events {
	forwardProducer, forwardConsumer := next.ProducerBlocked, next.ConsumerBlocked
	next.ProducerBlocked = func(e backend.ProducerBlocked) {
		if forwardProducer != nil {
			forwardProducer(e)
		}
		w.producerBlocked(e)
	}
	next.ConsumerBlocked = func(e backend.ConsumerBlocked) {
		if forwardConsumer != nil {
			forwardConsumer(e)
		}
		w.consumerBlocked(e)
	}
	return next
}

func keyOf(id string, remote net.Addr) key {
	host, _, _ := net.SplitHostPort(remote.String())
	return key{id: shortened(id), host: host}
}

func shortened(name string) string { return strings.Clone(name[:min(len(name), maxIDBytes)]) }

func (w *Watch) producerBlocked(e backend.ProducerBlocked) {
	isSerial := e.Requests == 1 // its batches are small because it waits, however much it has to send
	if e.LargestBatch >= smallBytes || (e.LargestBatch < trickleBytes && !isSerial) {
		return
	}
	k := keyOf(e.ClientID, e.Remote)
	c := Client{ID: k.id, Host: k.host, Topic: e.Topic, BatchBytes: e.LargestBatch, IsSerial: isSerial}
	if w.count(k, c, time.Now()) {
		w.log.Warn("a producer waits for the object store with all its requests in flight, and its batches are small",
			"client", c.ID, "host", c.Host, "topic", c.Topic, "batch_bytes", c.BatchBytes, "advice", c.Advice())
	}
}

func (w *Watch) consumerBlocked(e backend.ConsumerBlocked) {
	k := keyOf(e.ClientID, e.Remote)
	k.isConsumer, k.group = true, shortened(e.Group)
	if w.count(k, Client{ID: k.id, Host: k.host}, time.Now()) {
		w.log.Warn("a consumer waits for the object store with each commit of its offsets",
			"client", k.id, "host", k.host, "group", k.group, "advice", producerapi.CommitAdvice)
	}
}

// count notes that a client was blocked, and reports whether to log it.
func (w *Watch) count(k key, c Client, now time.Time) (log bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sweep(now)
	s := w.clients[k]
	if s == nil {
		if len(w.clients) == maxClients {
			return false
		}
		s = &state{topics: map[string]time.Time{}}
		w.clients[k] = s
	}
	if now.Sub(s.since) > period {
		s.since = now
		s.count = 0
		maps.DeleteFunc(s.topics, func(_ string, at time.Time) bool { return now.Sub(at) > period })
	}
	s.count++
	if _, known := s.topics[c.Topic]; known || len(s.topics) < maxTopics {
		s.topics[c.Topic] = now
	}
	s.client = c
	if s.count < namedAfter {
		return false
	}
	s.namedUntil = now.Add(period)
	if now.Sub(s.logged) < logInterval {
		return false
	}
	s.logged = now
	return true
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

// Clients returns the producers that were held up within the last minute, sorted by id and host.
func (w *Watch) Clients() []Client {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	var named []Client
	for k, s := range w.clients {
		if !k.isConsumer && now.Before(s.namedUntil) {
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
	for k, s := range w.clients {
		if !k.isConsumer && now.Before(s.namedUntil) && now.Sub(s.topics[name]) < period {
			c := s.client
			slow = append(slow, producerapi.Slow{ClientID: c.ID, Host: c.Host, BatchBytes: c.BatchBytes, Advice: c.Advice()})
		}
	}
	return slow
}

// Group returns the consumers of a group that were held up within the last minute, sorted by id and host.
func (w *Watch) Group(name string) []producerapi.SlowConsumer {
	now, name := time.Now(), shortened(name)
	w.mu.Lock()
	defer w.mu.Unlock()
	var slow []producerapi.SlowConsumer
	for k, s := range w.clients {
		if k.isConsumer && k.group == name && now.Before(s.namedUntil) {
			slow = append(slow, producerapi.SlowConsumer{ClientID: k.id, Host: k.host, Advice: producerapi.CommitAdvice})
		}
	}
	slices.SortFunc(slow, func(a, b producerapi.SlowConsumer) int {
		return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.Host, b.Host))
	})
	return slow
}
