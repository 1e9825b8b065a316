package runner

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
)

// Request is a request to a [Machine].
type Request interface {
	// Refuse returns the answer for a request that failed as a whole.
	Refuse(err error) coordinator.Answer
}

// Machine is the state kept in one partition of an internal topic. Its [Shard] calls it from one goroutine. Times are ms
// since 1970 by a monotonic clock; see [Shard.Skew].
type Machine interface {
	// Replay applies an entry of the partition. An error that matches records.ErrUnknownType skips the entry; any other
	// fails the load.
	Replay(Entry) error

	// Loaded ends the replay.
	Loaded(now int64)

	// Handle takes a request, which the machine answers with [Shard.Reply], now or in a later call.
	Handle(now int64, t coordinator.Ticket, r Request)

	// Tick does one thing that is due, and reports whether there was one.
	Tick(now int64) bool

	// Next returns when Tick has something to do.
	Next() (at int64, ok bool)

	// Len is the number of groups, transactional ids or the like.
	Len() int
}

// The methods below are for the shard's machine, during its calls.

// Log returns the shard's partition, for [Shard.Write].
func (s *Shard) Log() Log { return s.log }

// Skew is how far the wall clock is ahead of the time passed to the machine, in ms.
func (s *Shard) Skew() int64 { return s.skew }

// Append appends records as one batch, all or none; to a [PartitionLog] whatever their size. It returns the errors of
// [Log.Append].
func (s *Shard) Append(records []KeyValue) error {
	return s.Write(func(ctx context.Context, ms int64) (Pending, error) {
		for _, r := range records {
			s.appended += int64(len(r.Key) + len(r.Value) + recordOverhead)
		}
		if log, ok := s.log.(PartitionLog); ok {
			return log.AppendAtomic(ctx, ms, records, nil)
		}
		return s.log.Append(ctx, ms, records)
	})
}

// Write runs an append to the shard's log with a deadline and the wall time, and holds later replies until it is durable.
func (s *Shard) Write(write func(ctx context.Context, ms int64) (Pending, error)) error {
	ctx, cancel := context.WithTimeout(s.life, s.pool.options.AppendTimeout)
	defer cancel()
	return s.track(write(ctx, s.pool.options.wallMs()))
}

func (s *Shard) track(pending Pending, err error) error {
	if pending != nil {
		s.flying = append(s.flying, flight{pending: pending})
		s.isFresh = true
	}
	if errors.Is(err, ErrEnded) {
		s.Fail(err)
	}
	return err
}

// Expedite says that a client is blocked until what was appended so far is durable. It never blocks.
func (s *Shard) Expedite() {
	if len(s.flying) > 0 {
		s.flying[len(s.flying)-1].pending.Expedite()
	}
}

// Reply sends replies once everything appended so far is durable, unless another node has taken the partition over.
func (s *Shard) Reply(replies ...coordinator.Reply) {
	if s.failed == nil {
		s.release(replies)
	}
}

// Go runs f on its own goroutine once everything appended so far is durable, and never if that fails. ctx ends when the
// shard stops, which waits for f. Results come back through [Shard.Submit].
func (s *Shard) Go(f func(ctx context.Context)) {
	s.afterDurable(func() { s.tasks.Go(func() { f(s.serving) }) })
}

func (s *Shard) afterDurable(f func()) {
	switch n := len(s.flying); {
	case s.failed != nil:
	case n > 0:
		s.flying[n-1].then = append(s.flying[n-1].then, f)
	default:
		f()
	}
}

// Fail ends the shard after the current call, for a machine whose state is ahead of its log. Waiting requests get
// coordinator.ErrNotCoordinator and the next shard loads from the log.
func (s *Shard) Fail(err error) {
	if s.failed == nil {
		s.failed = err
	}
}
