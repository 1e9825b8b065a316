package node

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/base/failing"
	"github.com/tidemark-io/tidemark/internal/base/hooks"
	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

// status is what health checks and the status page show, from before the data directory is read until after it is closed.
type status struct {
	node     int32
	progress func(phase string, done, total int)
	failures *failing.Tracker

	// The parts of the node add themselves when they open.
	faults    hooks.List[func() error] // that may pass
	readiness hooks.List[func(*admin.Readiness)]
	overview  hooks.List[func(*admin.Overview)]

	mu     sync.Mutex
	phase  string
	done   int
	total  int
	ready  bool
	health error
	lease  error          // why the lease in etcd cannot be retaken
	opens  map[string]int // when the opening of each partition began
	begun  int
}

// Health returns the error that makes a restart necessary, or for which the node has left work to others, or nil.
func (s *status) Health() error {
	s.mu.Lock()
	err := s.health
	s.mu.Unlock()
	for _, fault := range s.faults.All() {
		if err == nil {
			err = fault()
		}
	}
	return err
}

// Readiness reports what the node is doing.
func (s *status) Readiness() admin.Readiness {
	s.mu.Lock()
	r := admin.Readiness{Ready: s.ready, Phase: s.phase, Done: s.done, Total: s.total, Node: s.node, Opening: s.longest()}
	lease := s.lease
	s.mu.Unlock()
	if lease != nil {
		r.Warnings = append(r.Warnings, "the lease in etcd is lost: "+lease.Error())
		// An etcd that is merely away must not take every node out of its load balancer.
		if r.Ready && !errors.Is(lease, meta.ErrUnavailable) && !errors.Is(lease, meta.ErrOutcomeUnknown) {
			r.Ready, r.Phase = false, "retaking the lease in etcd"
		}
	}
	r.PublicWarnings = s.failures.Warnings()
	r.Warnings = append(r.Warnings, r.PublicWarnings...)
	for _, add := range s.readiness.All() {
		add(&r)
	}
	return r
}

// Overview describes the node and what it hosts, as far as that is open.
func (s *status) Overview() admin.Overview {
	o := admin.Overview{
		Node: s.node, Healthy: s.Health() == nil, Readiness: s.Readiness(),
		Listeners: []admin.Listener{}, Groups: []admin.Group{}, Topics: []backend.TopicUsage{},
	}
	for _, add := range s.overview.All() {
		add(&o)
	}
	return o
}

// namedOpening is how many of the partitions being opened are named.
const namedOpening = 5

// longest returns the partitions that have been opening the longest, the earliest first.
func (s *status) longest() []string {
	names := slices.Collect(maps.Keys(s.opens))
	slices.SortFunc(names, func(a, b string) int { return cmp.Compare(s.opens[a], s.opens[b]) })
	return names[:min(namedOpening, len(names))]
}

// Opening records that a partition is being opened, until the returned func is called.
func (s *status) Opening(name string) (opened func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun++
	if s.opens == nil {
		s.opens = map[string]int{}
	}
	s.opens[name] = s.begun
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.opens, name)
	}
}

// warn adds a source of warnings about what clients are refused.
func (s *status) warn(warnings func() []string) {
	s.readiness.Add(func(r *admin.Readiness) { r.Warnings = append(r.Warnings, warnings()...) })
}

// Enter begins a phase with a number of steps.
func (s *status) Enter(phase string, total int) {
	s.mu.Lock()
	s.phase, s.done, s.total, s.ready = phase, 0, total, false
	s.mu.Unlock()
	s.progress(phase, 0, total)
}

// Step counts one step of the phase, and returns how many are done.
func (s *status) Step() int {
	s.mu.Lock()
	s.done++
	phase, done, total := s.phase, s.done, s.total
	s.mu.Unlock()
	s.progress(phase, done, total)
	return done
}

// serve records that clients are served.
func (s *status) serve() {
	s.Enter("serving", 0)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ready = true
}

// fail records that the node cannot continue. The first reason stays.
func (s *status) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.health == nil {
		s.health = err
	}
}

// setLease records why the lease cannot be retaken, nil when it is held.
func (s *status) setLease(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lease = err
}
