// Package pending bounds the connections and calls of clients that have not logged in.
package pending

import (
	"container/list"
	"net/netip"
	"sync"
)

// Set holds a bounded number of entries. When it is full, a new entry evicts the oldest entry of the host that has the most.
// Refusing the new one instead would let idle connections lock everybody out. The zero value is an empty set, and it is safe for
// concurrent use.
type Set struct {
	mu       sync.Mutex
	hosts    map[netip.Prefix]*list.List // of *Entry, oldest first; never empty
	size     int
	arrivals uint64
}

// Entry is a member of a [Set].
type Entry struct {
	set     *Set
	host    netip.Prefix
	arrival uint64
	evict   func()
	element *list.Element // nil once removed; guarded by set.mu
}

// Network returns the addresses that count as one host: an IPv6 host usually owns a /64.
func Network(host netip.Addr) netip.Prefix {
	network, _ := host.Prefix(min(host.BitLen(), 64)) // the length is in range
	return network
}

// Add adds an entry, after evicting others until there are fewer than capacity. An evicted entry is removed, and its evict is
// called once, without a lock held. evict must not block.
func (s *Set) Add(host netip.Addr, capacity int, evict func()) *Entry {
	e := &Entry{set: s, host: Network(host), evict: evict}
	for _, victim := range s.add(e, max(capacity, 1)) {
		victim.evict()
	}
	return e
}

func (s *Set) add(e *Entry, capacity int) (evicted []*Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.size >= capacity {
		victim := s.victim()
		s.remove(victim)
		evicted = append(evicted, victim)
	}
	if s.hosts == nil {
		s.hosts = map[netip.Prefix]*list.List{}
	}
	if s.hosts[e.host] == nil {
		s.hosts[e.host] = list.New()
	}
	s.size++
	s.arrivals++
	e.arrival, e.element = s.arrivals, s.hosts[e.host].PushBack(e)
	return evicted
}

func (s *Set) victim() (victim *Entry) {
	most := 0
	for _, entries := range s.hosts {
		oldest, n := entries.Front().Value.(*Entry), entries.Len()
		if n > most || (n == most && oldest.arrival < victim.arrival) {
			victim, most = oldest, n
		}
	}
	return victim
}

func (s *Set) remove(e *Entry) {
	entries := s.hosts[e.host]
	entries.Remove(e.element)
	if entries.Len() == 0 {
		delete(s.hosts, e.host)
	}
	e.element = nil
	s.size--
}

// Remove takes the entry out of its set. It may be repeated, and does nothing on a nil entry.
func (e *Entry) Remove() {
	if e == nil {
		return
	}
	e.set.mu.Lock()
	defer e.set.mu.Unlock()
	if e.element != nil {
		e.set.remove(e)
	}
}
