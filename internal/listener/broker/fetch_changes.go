package broker

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// An incremental fetch visits only the partitions that may have news: those that it names, those whose logs have changed, and those
// that were not idle at the last answer. So its cost does not grow with the idle partitions of its session.
//
// Order of locks: sessionCache.mu, fetchSession.mu, a log's watchers, sessionChanges.mu.

// sweepInterval is how often a session visits all its partitions, or its max wait if that is shorter. That finds what no log
// announces, such as a changed ACL, and tells the idle logs that their follower is alive.
const sweepInterval = 500 * time.Millisecond

// sessionChanges lists the partitions of a session that are to be visited.
type sessionChanges struct {
	mu     sync.Mutex
	listed []*sessionPartition
	wake   chan struct{} // of the newest answer
}

// add lists a partition, and wakes the answer that waits.
func (c *sessionChanges) add(p *sessionPartition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !p.listed {
		p.listed = true
		c.listed = append(c.listed, p)
		c.wakeLocked()
	}
}

func (c *sessionChanges) wakeLocked() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// redirect wakes the answer that waits, and returns the channel that later changes signal.
func (c *sessionChanges) redirect() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeLocked()
	c.wake = make(chan struct{}, 1)
	return c.wake
}

// take empties the list. The caller watches the partitions' logs again before it reads them.
func (c *sessionChanges) take() []*sessionPartition {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := c.listed
	c.listed = nil
	for _, p := range taken {
		p.listed = false
	}
	return taken
}

// claimLocked makes f the answer that learns of the session's changes. One that was still waiting ends.
func (s *fetchSession) claimLocked(f *fetchAnswer) {
	s.answers++
	s.answering = true
	f.session, f.serial, f.changed = s, s.answers, s.changes.redirect()
}

// visitLocked returns items for those of the partitions that the newest answer does not have yet, in the session's order.
func (s *fetchSession) visitLocked(partitions []*sessionPartition) []fetchItem {
	slices.SortFunc(partitions, byTurn)
	items := make([]fetchItem, 0, len(partitions))
	for _, p := range partitions {
		if p.forgotten || p.serial == s.answers {
			continue
		}
		p.serial = s.answers
		items = append(items, fetchItem{
			topic: p.topic, id: p.id, index: p.index,
			offset: p.offset, maxBytes: p.maxBytes, currentEpoch: p.currentEpoch, lastEpoch: p.lastEpoch,
			followerStart: p.followerStart, cached: p, leader: -1, leaderEpoch: noEpoch,
			found: fetched{highWatermark: -1, lastStable: -1, logEnd: -1, diverging: epochEnd{noEpoch, -1}},
		})
	}
	return items
}

func byTurn(a, b *sessionPartition) int { return cmp.Compare(a.turn, b.turn) }

// watch has the session learn of the next change of each item's log. It comes before the items are read.
func (f *fetchAnswer) watch(items []fetchItem) {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range items {
		p, log := items[i].cached, items[i].log
		if p.watched != log {
			p.unwatch()
		}
		if log == nil || p.forgotten || s.ended {
			continue
		}
		if p.waker == nil {
			p.waker = partition.NewCallback(func() { s.changes.add(p) }, f.replica)
		}
		p.watched = log
		log.Watch(p.waker)
	}
}

func (p *sessionPartition) unwatch() {
	if p.watched != nil {
		p.watched.Unwatch(p.waker)
		p.watched = nil
	}
}

// collect adds the partitions that have changed to the answer. It reports false if the answer learns of no more changes, because
// the session has ended or has got another request.
func (f *fetchAnswer) collect(server *Server) bool {
	s := f.session
	s.mu.Lock()
	if s.ended || s.answers != f.serial {
		s.mu.Unlock()
		return false
	}
	changed := s.changes.take()
	for _, p := range changed {
		if p.serial == f.serial && p.watched != nil {
			p.watched.Watch(p.waker)
		}
	}
	added := s.visitLocked(changed)
	s.mu.Unlock()
	if len(added) > 0 {
		f.prepare(server, added)
		f.watch(added)
		f.items = append(f.items, added...)
	}
	return true
}

// sortItems restores the session's order after collect.
func (f *fetchAnswer) sortItems() {
	if !f.incremental {
		return
	}
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	slices.SortFunc(f.items, func(a, b fetchItem) int { return byTurn(a.cached, b.cached) })
}

// idle reports whether a partition can have no news until its log changes or the client names it.
func (f *fetchAnswer) idle(it *fetchItem) bool {
	r := &it.found
	return !r.isNews() && it.log.OnDisk() && !r.loading && r.notDue == 0 && it.offset >= f.bound(r)
}

// close stops watching, and ends the wait of an answer.
func (s *fetchSession) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	for _, p := range s.order {
		p.unwatch()
	}
	s.changes.redirect()
}
