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
	epoch      int32 // of the next request
	partitions []assignor.Partition
	attached   map[assignor.Partition]attachment // also partitions that are no longer fetched: the member may still hold records
	settings   Settings
	settingsAt int64

	connection Connection // or, while there is none, the time until locksEnd
	isOffline  bool       // it has no connection
	unbind     func()     // from the connection
	locksEnd   int64      // no lock that the member was told of lasts longer

	suspect *assignor.Partition // where the member has or awaits a record that it must hold alone; else nil
}

type attachment struct {
	queue    *queue
	verified *Commit
}

// Open starts a session that lasts until it is closed or ends with its [Connection]. If the member has one, it keeps its records.
// The error is sharestate.ErrTooManySessions or sharestate.ErrNoSession.
func (m *Manager) Open(connection Connection, group, member string) (*Session, error) {
	key := sessionKey{group, member}
	m.mu.Lock()
	s := m.sessions[key]
	if s == nil && len(m.sessions) < maxSessions {
		s = &Session{
			manager: m, key: key, attached: map[assignor.Partition]attachment{}, settingsAt: -settingsMs, connection: connection, unbind: func() {},
		}
		s.life, s.end = context.WithCancel(context.Background())
		m.sessions[key] = s
	}
	m.mu.Unlock()
	if s == nil {
		return nil, sharestate.ErrTooManySessions
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checkConnectionLocked()
	if s.closed {
		return nil, sharestate.ErrNoSession // the client tries again
	}
	s.epoch, s.partitions = 1, nil
	s.bindLocked(connection)
	return s, nil
}

// Resume returns the session of a request with an epoch other than [OpenEpoch]. Errors are sharestate.ErrNoSession and
// sharestate.ErrSessionEpoch.
func (m *Manager) Resume(connection Connection, group, member string, epoch int32) (*Session, error) {
	m.mu.Lock()
	s := m.sessions[sessionKey{group, member}]
	m.mu.Unlock()
	if s == nil {
		return nil, sharestate.ErrNoSession
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checkConnectionLocked()
	if s.closed {
		return nil, sharestate.ErrNoSession
	}
	if epoch != s.epoch && epoch != CloseEpoch {
		return nil, sharestate.ErrSessionEpoch
	}
	if s.isOffline {
		s.bindLocked(connection)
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
	s.closeLocked()
}

func (s *Session) closeLocked() {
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
	if s.suspect != nil { // records of other partitions would keep the member from getting it
		first = max(slices.Index(s.partitions, *s.suspect), 0)
	}
	s.partitions = slices.DeleteFunc(slices.Concat(s.partitions[first:], s.partitions[:first], add), func(id assignor.Partition) bool {
		drop := seen[id]
		seen[id] = true
		return drop
	})
	return s.partitions
}

// LockMs returns how long the member may hold a record. Each answer calls it, so the session knows when its last lock ends.
func (s *Session) LockMs() int32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	lockMs := s.settingsLocked().LockMs
	s.locksEnd = max(s.locksEnd, s.manager.now()+lockMs)
	return int32(lockMs)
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
// caller waits for the log's wakers, at most for f.Wait. It sends the records only after [Acquired.Confirm].
//
// A crash costs an attempt of every record that the member holds, also of those that its client has fetched ahead. So the last attempt
// of a record that may have crashed a member waits until this one holds nothing else here, and nothing follows until it has ended.
func (s *Session) Acquire(log *partition.Log, f *Fetch) (Acquired, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || f.AwaitsAcks {
		return Acquired{}, nil
	}
	if s.suspect != nil && s.holdsAnyLocked() {
		f.AwaitsAcks = true
		return Acquired{}, nil
	}
	s.suspect = nil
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
	default:
		return Acquired{}, nil
	}
	got, err := a.queue.acquire(s.key.member, s.settingsLocked(), f, false)
	if !got.metSuspect {
		return got, err
	}
	s.suspect = new(id)
	if f.Records > 0 || s.holdsAnyLocked() {
		f.AwaitsAcks = true
		return got, err
	}
	return a.queue.acquire(s.key.member, s.settingsLocked(), f, true)
}

func (s *Session) holdsAnyLocked() bool {
	for _, a := range s.attached {
		if a.queue.holds(s.key.member) {
			return true
		}
	}
	return false
}
