package sharefetch

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// Session epochs with a meaning of their own.
const (
	OpenEpoch  = 0
	CloseEpoch = -1
)

const (
	maxSessions = 2000 // Kafka's group.share.max.share.sessions
	settingsMs  = 1000 // for which a session caches the group's settings
)

// Session is the share session of a member on this node. It is safe for concurrent use.
type Session struct {
	manager *Manager
	key     sessionKey
	life    context.Context
	end     context.CancelFunc

	mu         sync.Mutex
	closed     bool
	epoch      int32       // of the next request
	unbind     func() bool // from the connection
	partitions []assignor.Partition
	attached   map[assignor.Partition]attachment // also partitions that are no longer fetched: the member may still hold records
	settings   Settings
	settingsAt int64
}

type attachment struct {
	queue    *queue
	verified *Commit
}

// Open starts a session that lasts until it is closed or connection ends. If the member has one, it keeps its records. The error
// is sharestate.ErrTooManySessions or sharestate.ErrNoSession.
func (m *Manager) Open(connection context.Context, group, member string) (*Session, error) {
	key := sessionKey{group, member}
	m.mu.Lock()
	s := m.sessions[key]
	if s == nil && len(m.sessions) < maxSessions {
		s = &Session{manager: m, key: key, attached: map[assignor.Partition]attachment{}, unbind: func() bool { return true }, settingsAt: -settingsMs}
		s.life, s.end = context.WithCancel(context.Background())
		m.sessions[key] = s
	}
	m.mu.Unlock()
	if s == nil {
		return nil, sharestate.ErrTooManySessions
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.unbind() || s.closed {
		return nil, sharestate.ErrNoSession // it is closing; the client tries again
	}
	s.epoch, s.partitions, s.unbind = 1, nil, context.AfterFunc(connection, s.Close)
	return s, nil
}

// Resume returns the session of a request with an epoch other than [OpenEpoch]. Errors are sharestate.ErrNoSession and
// sharestate.ErrSessionEpoch.
func (m *Manager) Resume(group, member string, epoch int32) (*Session, error) {
	m.mu.Lock()
	s := m.sessions[sessionKey{group, member}]
	m.mu.Unlock()
	if s == nil {
		return nil, sharestate.ErrNoSession
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if epoch != s.epoch && epoch != CloseEpoch {
		return nil, sharestate.ErrSessionEpoch
	}
	s.epoch = s.epoch%math.MaxInt32 + 1
	return s, nil
}

// Context ends when the session is closed.
func (s *Session) Context() context.Context { return s.life }

// Close releases the member's records. It may be repeated.
func (s *Session) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	s.end()
	s.unbind()
	for _, a := range s.attached {
		a.queue.detach(s.key.member)
	}
	s.attached = nil
	s.manager.mu.Lock()
	defer s.manager.mu.Unlock()
	delete(s.manager.sessions, s.key)
}

// Update changes the partitions to fetch and returns them. Each call starts with another one, so that none starves.
func (s *Session) Update(add, forget []assignor.Partition) []assignor.Partition {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range add {
		if a, ok := s.attached[id]; ok && !slices.Contains(s.partitions, id) { // the offsets may have been reset meanwhile
			a.queue.mu.Lock()
			a.verified = a.queue.commitLocked()
			a.verified.wake = true
			a.queue.mu.Unlock()
			s.attached[id] = a
		}
	}
	seen := make(map[assignor.Partition]bool, len(s.partitions))
	for _, id := range forget {
		seen[id] = true
	}
	first := min(1, len(s.partitions))
	if first == 0 { // members start at different partitions
		rand.Shuffle(len(add), func(i, j int) { add[i], add[j] = add[j], add[i] })
	}
	s.partitions = slices.DeleteFunc(slices.Concat(s.partitions[first:], s.partitions[:first], add), func(id assignor.Partition) bool {
		drop := seen[id]
		seen[id] = true
		return drop
	})
	return s.partitions
}

// LockMs returns how long the member may hold a record.
func (s *Session) LockMs() int32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int32(s.settingsLocked().LockMs)
}

func (s *Session) settingsLocked() Settings {
	if now := s.manager.now(); now-s.settingsAt >= settingsMs {
		s.settings, s.settingsAt = s.manager.o.Coordinator.ShareSettings(s.key.group), now
	}
	return s.settings
}

func idOf(log *partition.Log) assignor.Partition {
	return assignor.Partition{Topic: log.TopicID(), Index: log.Index()}
}

// Acknowledge applies valid acknowledgements for a log that this node leads. They count once the commit has succeeded.
func (s *Session) Acknowledge(log *partition.Log, acks []sharepartition.Ack) (*Commit, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a, ok := s.attached[idOf(log)]
	if !ok || !a.queue.serves(log) {
		return nil, sharestate.ErrNotAcquired
	}
	return a.queue.acknowledge(s.key.member, acks, s.settingsLocked().Limits)
}

// Acquire locks records of a log that this node leads, and adds them to f. It waits only for the disk; when it finds nothing, the
// caller waits for the log's wakers, at most for f.Wait.
func (s *Session) Acquire(log *partition.Log, f *Fetch) (Acquired, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return Acquired{}, nil
	}
	id := idOf(log)
	a, ok := s.attached[id]
	if ok && !a.queue.serves(log) {
		a.queue.detach(s.key.member)
		delete(s.attached, id)
		if err := context.Cause(a.queue.ctx); err != nil {
			return Acquired{}, err
		}
		ok = false
	}
	if !ok {
		a.queue, a.verified = s.manager.attach(queueKey{s.key.group, id}, log, s.settingsLocked())
		s.attached[id] = a
	}
	select {
	case <-a.verified.done:
		return a.queue.acquire(s.key.member, s.settingsLocked(), f)
	default:
		return Acquired{}, nil
	}
}
