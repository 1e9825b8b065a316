package broker

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// A producer's path to a leader is direct, or leads through one proxy. It can change while the leader stays, when a node of the zone
// starts or stops, or a setting changes. The producer then sends batch B on the new path while batch A is still on the former one.
// The log refuses B if it has a sequence. For batches without one, the leader makes B wait:
//
//   - It notes on which paths each producer writes to each partition, for as long as the connections are open.
//   - A connection's first batch for a partition waits while the producer has another path there, until that path has been silent for
//     pathSilence. The silence counts from the start of the wait at the earliest, since A may be the only batch for a long time.
//   - It then forgets the silent path, so that a return to that path waits in the same way.
//
// The former proxy goes on forwarding for the connections that it has, so A is not refused and sent again after B.

const (
	// pathSilence is longer than a proxy gathers batches and tries to store them.
	pathSilence = 4 * time.Second
	// maxPathWait ends the wait if other producers with the same key keep the former path busy.
	maxPathWait      = 8 * time.Second
	pathPollInterval = 50 * time.Millisecond
)

// producerKey stands for a producer without idempotence, and is the same on all its connections. Producers may share one.
type producerKey [sha256.Size]byte

// producerKey has the address only if that gives the zone, since nodes behind a gateway may see different ones.
func (c *call) producerKey() producerKey {
	state := &c.conn.forwarding
	if state.producer == (producerKey{}) {
		host := ""
		if backend.RackInClientID(c.clientID) == "" {
			host = auth.HostOf(c.conn.info.Remote).String()
		}
		state.producer = sha256.Sum256(fmt.Appendf(nil, "%q %q %q", c.principal(), c.clientID, host))
	}
	return state.producer
}

type producerPartition struct {
	producer  producerKey
	partition backend.PartitionID
}

// producerPath is one way on which a producer's batches reach a partition. [producerPaths.mu] guards the fields that change.
type producerPath struct {
	of    producerPartition
	proxy string // its client id, or empty for the direct path

	connections int
	usedAt      time.Time
	isForgotten bool
}

// producerPaths has the paths to the partitions that this node leads. The zero value is ready, and safe for concurrent use.
type producerPaths struct {
	mu  sync.Mutex
	all map[producerPartition][]*producerPath
}

// use notes a batch on the path that a connection has, which may be nil. It returns the connection's path from now on, and whether
// the batch must wait for others.
func (s *producerPaths) use(own *producerPath, of producerPartition, proxy string) (_ *producerPath, mustWait bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if own == nil || own.isForgotten {
		i := slices.IndexFunc(s.all[of], func(p *producerPath) bool { return p.proxy == proxy })
		if s.all == nil {
			s.all = map[producerPartition][]*producerPath{}
		}
		if i < 0 {
			i = len(s.all[of])
			s.all[of] = append(s.all[of], &producerPath{of: of, proxy: proxy})
		}
		own = s.all[of][i]
		own.connections++
		mustWait = len(s.all[of]) > 1
	}
	own.usedAt = time.Now()
	return own, mustWait
}

// release ends a connection's use of its paths.
func (s *producerPaths) release(paths map[backend.PartitionID]*producerPath) {
	for _, p := range paths {
		s.mu.Lock()
		p.connections--
		if p.connections == 0 {
			s.forgetLocked(p)
		}
		s.mu.Unlock()
	}
}

func (s *producerPaths) forgetLocked(gone *producerPath) {
	gone.isForgotten = true
	s.all[gone.of] = slices.DeleteFunc(s.all[gone.of], func(p *producerPath) bool { return p == gone })
	if len(s.all[gone.of]) == 0 {
		delete(s.all, gone.of)
	}
}

func (s *producerPaths) othersLocked(own []*producerPath) (others []*producerPath) {
	for _, p := range own {
		for _, other := range s.all[p.of] {
			if other.proxy != p.proxy {
				others = append(others, other)
			}
		}
	}
	return others
}

// areOthersSilent reports whether all other paths are closed, or have been silent for pathSilence after a time.
func (s *producerPaths) areOthersSilent(own []*producerPath, since time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !slices.ContainsFunc(s.othersLocked(own), func(p *producerPath) bool { return time.Since(later(since, p.usedAt)) < pathSilence })
}

func (s *producerPaths) forgetSilentOthers(own []*producerPath) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.othersLocked(own) {
		if time.Since(other.usedAt) >= pathSilence {
			s.forgetLocked(other)
		}
	}
}

// usePaths notes the request's batches without a sequence, and returns the paths on which they must wait.
func (p *producing) usePaths() (waiting []*producerPath) {
	state, self := &p.conn.forwarding, p.server.backend.NodeID()
	proxy := ""
	if p.isFromProxy {
		proxy = p.clientID
	}
	for i, found := range p.found {
		if found.unknown != nil || found.topic.Config.Storage.OnDisk() {
			continue
		}
		for _, rp := range p.req.Topics[i].Partitions {
			h, err := batch.ParseHeader(rp.Records)
			if err != nil || h.HasProducer() || checkPartition(found.topic, rp.Partition, nil) != nil || found.topic.Partitions[rp.Partition].Leader != self {
				continue
			}
			if state.paths == nil {
				state.paths = map[backend.PartitionID]*producerPath{}
			}
			id := backend.PartitionID{Topic: found.topic.ID, Index: rp.Partition}
			own, mustWait := p.server.paths.use(state.paths[id], producerPartition{p.producerKey(), id}, proxy)
			state.paths[id] = own
			if mustWait {
				waiting = append(waiting, own)
			}
		}
	}
	return waiting
}

// awaitFormerPaths returns when the request's batches can overtake none on another path. It uses at most half the request's timeout.
func (p *producing) awaitFormerPaths() error {
	isOfUnknownProducer := p.isFromProxy && !p.namesProducer
	if p.server.options.Forwarder == nil || isOfUnknownProducer {
		return nil
	}
	waiting := p.usePaths()
	if len(waiting) == 0 {
		return nil
	}
	// A producer changes the paths of all its partitions at once, but may send a request for each. Those share one wait.
	state := &p.conn.forwarding
	if time.Since(state.waitEnded) > pathSilence {
		state.waitBegan = time.Now()
	}
	halfTimeout := p.arrived.Add(p.deadline.Sub(p.arrived) / 2)
	for !p.server.paths.areOthersSilent(waiting, state.waitBegan) && time.Since(state.waitBegan) < maxPathWait && time.Now().Before(halfTimeout) {
		if err := backoff.Sleep(p.conn.reading, pathPollInterval); err != nil {
			return &hangUp{backend.ClosedShutdown, err}
		}
	}
	p.server.paths.forgetSilentOthers(waiting)
	state.waitEnded = time.Now()
	return nil
}

// principal is empty without a login.
func (c *call) principal() string {
	if c.session == nil {
		return ""
	}
	return c.session.Principal
}
