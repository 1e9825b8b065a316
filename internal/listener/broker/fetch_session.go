package broker

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Epochs of a fetch session with a special meaning; a running session counts from 1.
const (
	initialSessionEpoch int32 = 0  // a full fetch that asks for a session
	finalSessionEpoch   int32 = -1 // a full fetch without a session; ends the one it names
)

// sessionRest is how long a session must have been unused before it ends when others begin, and how old it must be before
// it can be replaced by a larger one. A parked fetch of ten minutes may lose its session, which costs a full fetch.
const sessionRest = 2 * time.Minute

// sessionCache keeps fetch sessions (KIP-227): what a client wants to fetch, so that it sends only changes, and what it
// last received, so that it gets only changes.
//
// A full cache evicts by the rules of [fetchSession.mayEvict]. Failing that the client gets no session, and sends full fetches.
// A session may have a few more partitions than exist; one that outgrows that, or the room of all, ends.
type sessionCache struct {
	max    int
	room   int64      // for the partitions of all sessions
	hosted func() int // partitions that there are

	mu        sync.Mutex
	sessions  map[int32]*fetchSession // by id
	evictions int64
}

// FetchSessions returns the current numbers.
func (s *Server) FetchSessions() backend.FetchSessions {
	c := s.sessions
	c.mu.Lock()
	defer c.mu.Unlock()
	return backend.FetchSessions{Sessions: len(c.sessions), Partitions: c.heldLocked(), Evictions: c.evictions}
}

// fetchSession is one session. The partitions are answered in order, and those that returned data go to the end of it, so
// that no partition starves the others.
type fetchSession struct {
	id      int32
	byID    bool // topics are named by id
	created time.Time
	// privileged marks the session of a follower, which learns of a new high watermark early only through a session.
	privileged bool

	used atomic.Int64 // when it was used last, ns since 1970
	size atomic.Int64 // partitions

	mu    sync.Mutex
	epoch int32 // expected in the next request
	parts map[sessionKey]*sessionPartition
	order []*sessionPartition // by turn, as of the last sweep
	turns uint64              // given so far
	ended bool

	answers   uint64    // begun so far
	answering bool      // the newest is not finished
	swept     time.Time // when all partitions were last visited
	changes   sessionChanges
}

// sessionKey names a partition of a session, by id or by name.
type sessionKey struct {
	id    backend.TopicID
	topic string
	index int32
}

// sessionPartition is a partition of a session: the latest request and the latest answer.
type sessionPartition struct {
	sessionKey
	offset        int64
	maxBytes      int32
	currentEpoch  int32
	lastEpoch     int32
	followerStart int64

	highWatermark int64 // as last sent; -1 before the first answer and after an error
	logStart      int64

	confirmed atomic.Pointer[position] // the last that the leader has checked for a relay

	turn      uint64 // lower ones are answered first
	serial    uint64 // of the last answer that visited it
	forgotten bool
	watched   *partition.Log // may be nil
	waker     *partition.Waker
	listed    bool // guarded by the lock of the session's changes
}

// spareSessionPartitions is how many partitions a session may have beyond those that exist: of topics that were deleted,
// or are yet to be created.
const spareSessionPartitions = 1000

func newSessionCache(max int, room int64, hosted func() int) *sessionCache {
	return &sessionCache{max: max, room: room, hosted: hosted, sessions: make(map[int32]*fetchSession)}
}

// mayHave reports whether one session may have so many partitions.
func (c *sessionCache) mayHave(size int) bool {
	return size <= spareSessionPartitions || size <= spareSessionPartitions+c.hosted()
}

// fits reports whether a session that has grown may stay.
func (c *sessionCache) fits(s *fetchSession) bool {
	if !c.mayHave(int(s.size.Load())) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sessions[s.id] == s && c.evictForLocked(s, time.Now())
}

// heldLocked counts the partitions of all sessions.
func (c *sessionCache) heldLocked() int64 {
	var n int64
	for _, s := range c.sessions {
		n += s.size.Load()
	}
	return n
}

// begin applies a request to its session. It gives the answer the partitions to fetch and the session, if there is one, and returns
// the error of the whole response. Names may alias the request.
func (c *sessionCache) begin(req *kmsg.FetchRequest, f *fetchAnswer) (code int16) {
	if req.SessionEpoch == finalSessionEpoch || req.SessionEpoch == initialSessionEpoch {
		c.end(req.SessionID)
		f.items = fullItems(req)
		if req.SessionEpoch == finalSessionEpoch {
			return codeNone
		}
		privileged := f.follower && f.client.Allowed(auth.ClusterAction, auth.Cluster())
		if s := c.create(req.Version >= 13, len(f.items), privileged); s != nil {
			s.fill(f)
		}
		return codeNone
	}
	s := c.find(req.SessionID)
	if s == nil {
		return codeFetchSessionIDNotFound
	}
	before := s.size.Load()
	if code = s.advance(req, f); code != codeNone {
		return code
	}
	switch size := s.size.Load(); {
	case size > before && !c.fits(s):
		code = codeFetchSessionIDNotFound // the client starts over
	case size > 0:
		return codeNone
	}
	c.end(s.id)
	f.items, f.session = nil, nil
	return code
}

func (c *sessionCache) find(id int32) *fetchSession {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sessions[id]
}

func (c *sessionCache) end(id int32) {
	if id == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.sessions[id]; s != nil {
		c.removeLocked(s)
	}
}

func (c *sessionCache) removeLocked(s *fetchSession) {
	delete(c.sessions, s.id)
	s.close()
}

// create makes a session for that many partitions, or returns nil when there is no room.
func (c *sessionCache) create(byID bool, size int, privileged bool) *fetchSession {
	if size == 0 || !c.mayHave(size) {
		return nil
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	s := &fetchSession{id: c.freeIDLocked(), byID: byID, created: now, privileged: privileged, swept: now, epoch: 1}
	s.used.Store(now.UnixNano())
	s.size.Store(int64(size))
	c.expireLocked(now)
	c.sessions[s.id] = s
	if !c.evictForLocked(s, now) {
		delete(c.sessions, s.id)
		return nil
	}
	s.parts = make(map[sessionKey]*sessionPartition, size)
	return s
}

// expireLocked removes the sessions that are out of use.
func (c *sessionCache) expireLocked(now time.Time) {
	for _, s := range c.sessions {
		if now.UnixNano()-s.used.Load() > int64(sessionRest) {
			c.removeLocked(s)
			c.evictions++
		}
	}
}

// evictForLocked brings the cache back within its limits after s was added or has grown. If the sessions that s may evict are not
// enough for that, it evicts none and returns false.
func (c *sessionCache) evictForLocked(s *fetchSession, now time.Time) bool {
	sessions, partitions := len(c.sessions), c.heldLocked()
	isOver := func() bool { return sessions > c.max || partitions > c.room }
	if !isOver() {
		return true
	}
	type candidate struct {
		session *fetchSession
		size    int64 // which must not change during the sort
	}
	var consumers, followers []candidate
	for _, other := range c.sessions {
		switch {
		case other == s || !s.mayEvict(other, now):
		case other.privileged:
			followers = append(followers, candidate{other, other.size.Load()})
		default:
			consumers = append(consumers, candidate{other, other.size.Load()})
		}
	}
	bySize := func(a, b candidate) int { return cmp.Compare(a.size, b.size) }
	slices.SortFunc(consumers, bySize)
	slices.SortFunc(followers, bySize)
	candidates := slices.Concat(consumers, followers)
	needed := 0
	for ; isOver() && needed < len(candidates); needed++ {
		sessions--
		partitions -= candidates[needed].size
	}
	if isOver() {
		return false
	}
	for _, evicted := range candidates[:needed] {
		c.removeLocked(evicted.session)
		c.evictions++
	}
	return true
}

// mayEvict reports whether s may take the place of a session that is in use. A follower evicts any consumer, and a consumer no
// follower. Among equals, a larger session evicts one that is older than sessionRest.
func (s *fetchSession) mayEvict(other *fetchSession, now time.Time) bool {
	if s.privileged != other.privileged {
		return s.privileged
	}
	return now.Sub(other.created) > sessionRest && other.size.Load() < s.size.Load()
}

// freeIDLocked picks an id at random, so that ids cannot be guessed by counting.
func (c *sessionCache) freeIDLocked() int32 {
	for {
		id := rand.Int32N(math.MaxInt32) + 1 // never 0, which is no session
		if c.sessions[id] == nil {
			return id
		}
	}
}

// fullItems are the partitions of a full fetch.
func fullItems(req *kmsg.FetchRequest) []fetchItem {
	n := 0
	for i := range req.Topics {
		n += len(req.Topics[i].Partitions)
	}
	items := make([]fetchItem, 0, n)
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			items = append(items, fetchItem{
				topic: t.Topic, id: t.TopicID, index: p.Partition,
				offset: p.FetchOffset, maxBytes: p.PartitionMaxBytes, followerStart: p.LogStartOffset,
				currentEpoch: p.CurrentLeaderEpoch, lastEpoch: p.LastFetchedEpoch,
				leader: -1, leaderEpoch: noEpoch,
			})
		}
	}
	return items
}

// fill makes the answer's items the partitions of a new session, and links each item to its partition.
func (s *fetchSession) fill(f *fetchAnswer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.claimLocked(f)
	for i := range f.items {
		it := &f.items[i]
		it.cached = s.putLocked(it)
		it.cached.serial = f.serial
	}
	s.size.Store(int64(len(s.order)))
}

// putLocked adds a partition or changes what is asked of it.
func (s *fetchSession) putLocked(it *fetchItem) *sessionPartition {
	key := sessionKey{id: it.id, topic: it.topic, index: it.index}
	p := s.parts[key]
	if p == nil {
		key.topic = strings.Clone(key.topic)
		s.turns++
		p = &sessionPartition{sessionKey: key, highWatermark: -1, logStart: -1, turn: s.turns}
		s.parts[key] = p
		s.order = append(s.order, p)
	}
	p.offset, p.maxBytes, p.currentEpoch, p.lastEpoch = it.offset, it.maxBytes, it.currentEpoch, it.lastEpoch
	p.followerStart = it.followerStart
	return p
}

// advance takes the changes of an incremental request, and gives the answer the partitions that may have news.
func (s *fetchSession) advance(req *kmsg.FetchRequest, f *fetchAnswer) (code int16) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case req.SessionEpoch != s.epoch:
		return codeInvalidFetchSessionEpoch
	case s.byID != (req.Version >= 13):
		return codeFetchSessionTopicIDError
	}
	now := time.Now()
	s.epoch = nextSessionEpoch(s.epoch)
	s.used.Store(now.UnixNano())

	named := fullItems(req)
	for i := range named {
		s.changes.add(s.putLocked(&named[i]))
	}
	s.forgetLocked(req.ForgottenTopics)
	s.size.Store(int64(len(s.order)))

	maxWait := time.Duration(req.MaxWaitMillis) * time.Millisecond
	sweep := s.answering || now.Sub(s.swept) >= min(maxWait, sweepInterval) // an unfinished answer has taken changes
	s.claimLocked(f)
	visited := s.changes.take()
	if sweep {
		visited, s.swept = s.order, now
	}
	f.items = s.visitLocked(visited)
	return codeNone
}

// nextSessionEpoch counts up from 1; after the largest number comes 1 again.
func nextSessionEpoch(epoch int32) int32 {
	if epoch == math.MaxInt32 {
		return 1
	}
	return epoch + 1
}

func (s *fetchSession) forgetLocked(topics []kmsg.FetchRequestForgottenTopic) {
	before := len(s.parts)
	for _, t := range topics {
		for _, index := range t.Partitions {
			delete(s.parts, sessionKey{id: t.TopicID, topic: t.Topic, index: index})
		}
	}
	if len(s.parts) == before {
		return
	}
	kept := s.order[:0]
	for _, p := range s.order {
		if s.parts[p.sessionKey] == p {
			kept = append(kept, p)
			continue
		}
		p.forgotten = true
		p.unwatch()
	}
	clear(s.order[len(kept):])
	s.order = kept
}

// finish decides which partitions the answer includes, records what was sent of each, and moves those with records to the
// end.
func (s *fetchSession) finish(f *fetchAnswer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used.Store(time.Now().UnixNano())
	if s.answers == f.serial {
		s.answering = false
	}
	kept := f.items[:0]
	for i := range f.items {
		it := &f.items[i]
		if it.found.size > 0 {
			s.turns++
			it.cached.turn = s.turns
		}
		if !f.idle(it) {
			s.changes.add(it.cached)
		}
		if it.cached.changed(&it.found) || !f.incremental {
			kept = append(kept, *it)
		}
	}
	f.items = kept
}

// changed reports whether the client must be sent this result, and records it as sent.
func (p *sessionPartition) changed(r *fetched) bool {
	news := r.size > 0 || r.isNews() || r.highWatermark != p.highWatermark || r.logStart != p.logStart
	p.highWatermark, p.logStart = r.highWatermark, r.logStart
	if r.code != codeNone {
		p.highWatermark = -1 // the next answer without an error is news
	}
	return news
}
