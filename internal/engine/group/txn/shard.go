package txn

import (
	"math"

	"github.com/tidemark-io/tidemark/internal/base/timerheap"
	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// Config holds the settings of a [Shard]. All must be set.
type Config struct {
	// NewProducerID returns an id that was never used before. Its error goes to the client.
	NewProducerID func() (int64, error)

	MaxTimeoutMs int32 // transaction.max.timeout.ms
	ExpirationMs int64 // transactional.id.expiration.ms
}

// Output is what a call asks of its caller. The shard's state reflects it already: if the records cannot be appended, the
// shard must be discarded and loaded again.
type Output struct {
	Records []Record // to append, all or none

	// Replies and Decisions may be acted on once these records and all earlier ones are durable.
	Replies   []coordinator.Reply
	Decisions []Decision
}

// Decision asks for a marker in every partition of a prepared transaction, followed by one [MarkersWritten].
type Decision struct {
	Record
	TimedOut bool
}

const (
	// maxWaitMs bounds how long a request waits for the markers of the previous transaction.
	maxWaitMs = 1000
	// retryMs is the pause before a timed-out transaction tries again to get a producer id.
	retryMs = 1000
)

// Shard is the transactional ids of one partition. It is for one goroutine. Times are ms since 1970 by a monotonic clock.
type Shard struct {
	config Config
	ids    map[string]*transaction
	timers timerheap.Heap
	now    int64
	skew   int64
	out    Output
}

type transaction struct {
	*State // replaced, never changed
	id     string

	// recovered is the producer whose Init led to the Empty state, so that its retry gets the same answer.
	recovered Producer

	marking bool // a Decision is out
	waiting []waiter
	timer   timerheap.Timer // by status: the timeout, the end of the wait for markers, or the id's expiry
}

type waiter struct {
	ticket  coordinator.Ticket
	request Request
}

// NewShard returns an empty shard.
func NewShard(c Config) *Shard { return &Shard{config: c, ids: map[string]*transaction{}} }

// Len is the number of transactional ids.
func (s *Shard) Len() int { return len(s.ids) }

// SetSkew sets how far the wall clock, which records carry, is ahead of the times passed to the shard, in ms.
func (s *Shard) SetSkew(ms int64) { s.skew = ms }

func (s *Shard) wall() int64 { return s.now + s.skew }

// Replay applies a record of the partition, before [Shard.Loaded].
func (s *Shard) Replay(r Record) {
	if r.State == nil || r.State.Status == Dead {
		delete(s.ids, r.ID)
		return
	}
	s.transaction(r.ID).State = r.State
}

func (s *Shard) transaction(id string) *transaction {
	t := s.ids[id]
	if t == nil {
		t = &transaction{id: id, recovered: NoProducer}
		t.timer.Fire = func(int64) { s.due(t) }
		s.ids[id] = t
	}
	return t
}

// Loaded ends the replay. The next ticks resume the prepared transactions.
func (s *Shard) Loaded(now int64) {
	s.begin(now)
	// A recorded time in the future, from a clock that was ahead, must not extend a timeout.
	since := func(ms int64) int64 { return min(ms-s.skew, now) }
	for _, t := range s.ids {
		switch {
		case t.Status.prepared():
			s.timers.Set(&t.timer, now)
		case t.Status == Ongoing:
			s.timers.Set(&t.timer, since(t.StartedMs)+int64(t.TimeoutMs))
		default:
			s.timers.Set(&t.timer, since(t.UpdatedMs)+s.config.ExpirationMs)
		}
	}
}

// Handle handles a request. Its answer is in this output or a later one.
func (s *Shard) Handle(now int64, ticket coordinator.Ticket, r Request) Output {
	s.begin(now)
	s.handle(ticket, r)
	return s.out
}

// Next returns when [Shard.Tick] has something to do.
func (s *Shard) Next() (at int64, ok bool) { return s.timers.Next() }

// Tick does one thing that is due, and reports whether there was one.
func (s *Shard) Tick(now int64) (Output, bool) {
	s.begin(now)
	timer := s.timers.Take(now)
	if timer != nil {
		timer.Fire(now)
	}
	return s.out, timer != nil
}

func (s *Shard) begin(now int64) { s.now, s.out = max(s.now, now), Output{} }

func (s *Shard) handle(ticket coordinator.Ticket, r Request) {
	if a := s.answer(r); a != nil {
		s.reply(ticket, a)
		return
	}
	t := s.ids[r.TransactionalID()]
	t.waiting = append(t.waiting, waiter{ticket, r})
	if !t.timer.IsSet() {
		s.timers.Set(&t.timer, s.now+maxWaitMs)
	}
}

// answer returns nil if the request has to wait for markers.
func (s *Shard) answer(r Request) *Answer {
	if _, ok := r.(*List); ok {
		a := &Answer{States: make([]Record, 0, len(s.ids))}
		for id, t := range s.ids {
			a.States = append(a.States, Record{id, t.State})
		}
		return a
	}
	id := r.TransactionalID()
	if id == "" || len(id) > math.MaxInt16 {
		return refusal(ErrInvalidID)
	}
	t := s.ids[id]
	switch r := r.(type) {
	case *Init:
		return s.init(t, r)
	case *Add:
		return s.add(t, r)
	case *End:
		return s.end(t, r)
	case *MarkersWritten:
		s.complete(t)
	}
	if t == nil {
		return refusal(ErrNotFound)
	}
	return &Answer{States: []Record{{id, t.State}}}
}

func (s *Shard) reply(ticket coordinator.Ticket, a *Answer) {
	s.out.Replies = append(s.out.Replies, coordinator.Reply{To: ticket, Answer: a})
}

// store records the next state of a transactional id and moves its timer.
func (s *Shard) store(t *transaction, next State) {
	switch {
	case next.Status.prepared():
		s.timers.Stop(&t.timer)
	case next.Status != Ongoing:
		s.timers.Set(&t.timer, s.now+s.config.ExpirationMs)
	case t.Status != Ongoing:
		s.timers.Set(&t.timer, s.now+int64(next.TimeoutMs))
	}
	next.UpdatedMs = s.wall()
	t.State, t.recovered = &next, NoProducer
	s.out.Records = append(s.out.Records, Record{t.id, &next})
}

func (s *Shard) due(t *transaction) {
	switch {
	case t.Status == Ongoing:
		if s.prepare(t, PrepareAbort, true) != nil {
			s.timers.Set(&t.timer, s.now+retryMs)
			return
		}
		s.out.Decisions[0].TimedOut = true
	case !t.Status.prepared():
		delete(s.ids, t.id)
		s.out.Records = append(s.out.Records, Record{ID: t.id})
	case !t.marking:
		s.decide(t)
		s.timers.Set(&t.timer, s.now+maxWaitMs)
	default:
		for _, w := range t.waiting {
			s.reply(w.ticket, refusal(ErrConcurrent))
		}
		t.waiting = nil
	}
}
