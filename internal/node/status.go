package node

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// status is what health checks and the status page show, from before the data directory is read until after it is closed.
type status struct {
	node     int32
	progress func(phase string, done, total int)

	mu     sync.Mutex
	phase  string
	done   int
	total  int
	ready  bool
	health error
	check  func() error    // of a fault that may pass; nil outside a cluster
	lease  error           // why the lease in etcd cannot be retaken
	failed func() []string // partitions; nil before there are any
	opens  map[string]int  // when the opening of each partition began
	begun  int
	warns  []func() []string
	public func() []string                        // warnings; nil before there are any
	behind func() (replicas int, sinceStart bool) // nil outside a cluster
	fence  func() (reason string)                 // likewise

	overview func() admin.Overview
}

// Health returns the error that makes a restart necessary, or for which the node has left work to others, or nil.
func (s *status) Health() error {
	s.mu.Lock()
	failure, check := s.health, s.check
	s.mu.Unlock()
	if failure != nil || check == nil {
		return failure
	}
	return check()
}

// watchHealth sets the source of faults that may pass.
func (s *status) watchHealth(check func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.check = check
}

// watchFence sets the source of the reason for which the node is fenced.
func (s *status) watchFence(fence func() (reason string)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fence = fence
}

// Readiness reports what the node is doing.
func (s *status) Readiness() admin.Readiness {
	s.mu.Lock()
	r := admin.Readiness{Ready: s.ready, Phase: s.phase, Done: s.done, Total: s.total, Node: s.node}
	failed, warns, behind := s.failed, s.warns, s.behind
	fence, check, public := s.fence, s.check, s.public
	r.Opening = s.longest()
	if s.lease != nil {
		r.Warnings = append(r.Warnings, "the lease in etcd is lost: "+s.lease.Error())
		// An etcd that is merely away must not take every node out of its load balancer.
		if r.Ready && !errors.Is(s.lease, meta.ErrUnavailable) && !errors.Is(s.lease, meta.ErrOutcomeUnknown) {
			r.Ready, r.Phase = false, "retaking the lease in etcd"
		}
	}
	s.mu.Unlock()
	if r.Ready && fence != nil {
		if reason := fence(); reason != "" {
			r.Ready, r.Phase = false, reason
		}
	}
	if r.Ready && check != nil {
		if err := check(); err != nil {
			r.Ready, r.Phase = false, err.Error()
		}
	}
	if failed != nil {
		r.Failed = failed()
	}
	if behind != nil {
		r.ReplicasBehind, r.CatchingUp = behind()
	}
	if public != nil {
		r.PublicWarnings = public()
		r.Warnings = append(r.Warnings, r.PublicWarnings...)
	}
	for _, warn := range warns {
		r.Warnings = append(r.Warnings, warn()...)
	}
	return r
}

// Overview describes the node and what it hosts.
func (s *status) Overview() admin.Overview { return s.overview() }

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
	s.mu.Lock()
	defer s.mu.Unlock()
	s.warns = append(s.warns, warnings)
}

// warnAnyone sets the source of the warnings that need no login.
func (s *status) warnAnyone(warnings func() []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.public = warnings
}

// Enter begins a phase with a number of steps.
func (s *status) Enter(phase string, total int) {
	s.mu.Lock()
	s.phase, s.done, s.total, s.ready = phase, 0, total, false
	s.mu.Unlock()
	s.progress(phase, 0, total)
}

// watch sets the source of failed partitions.
func (s *status) watch(failed func() []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed = failed
}

// watchReplicas sets the source of replicas that are not in sync.
func (s *status) watchReplicas(behind func() (replicas int, sinceStart bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.behind = behind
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
