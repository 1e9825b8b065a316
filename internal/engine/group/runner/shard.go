package runner

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"runtime/debug"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/records"
)

// Shard is one partition and the goroutine that runs its [Machine].
type Shard struct {
	pool      *Pool
	partition int32
	log       Log

	life   context.Context // ends when nothing is waited for any more
	giveUp context.CancelFunc
	news   chan struct{} // signals that something was queued or that the shard stops
	ended  chan struct{} // closed when the goroutine has ended

	serving     context.Context // ends when the shard stops taking requests
	stopServing context.CancelFunc
	tasks       sync.WaitGroup

	mu struct {
		sync.Mutex
		state state
		why   error // of refusing, unless the state is ready
		queue []*Call
		until time.Time // a failed shard is not retried before
	}

	// Owned by the goroutine.
	machine Machine
	waiting map[coordinator.Ticket]*Call
	ticket  coordinator.Ticket
	flying  []flight // in order
	isFresh bool     // the last flight began in this turn of the loop, so it shows whether the shard still led then
	timer   *time.Timer
	skew    int64
	failed  error

	start    int64 // the first offset that a start reads, or a lower one
	appended int64 // bytes since the last checkpoint
}

type state int8

const (
	loading  state = 0
	ready    state = 1
	stopping state = 2
	over     state = 3
)

// flight is a set of records that are not durable yet, or a check of the leadership, and the replies that depend on it.
type flight struct {
	pending Pending
	replies []coordinator.Reply
	then    []func() // called once they are durable
}

func newShard(p *Pool, partition int32, log Log) *Shard {
	s := &Shard{
		pool: p, partition: partition, log: log,
		news: make(chan struct{}, 1), ended: make(chan struct{}),
		waiting: map[coordinator.Ticket]*Call{},
	}
	s.life, s.giveUp = context.WithCancel(context.Background())
	s.serving, s.stopServing = context.WithCancel(s.life)
	s.machine = p.newMachine(s)
	s.mu.why = coordinator.ErrLoading
	if log.Empty() {
		s.mu.state = ready
	}
	return s
}

// Submit queues a request, or answers it at once when the shard accepts none. It is safe for concurrent use.
func (s *Shard) Submit(req Request) *Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.state != ready {
		return answered(req.Refuse(s.mu.why))
	}
	c := &Call{request: req, done: make(chan struct{})}
	s.mu.queue = append(s.mu.queue, c)
	s.wake()
	return c
}

func (s *Shard) wake() {
	select {
	case s.news <- struct{}{}:
	default:
	}
}

// stop makes the shard refuse requests with the given error and end.
func (s *Shard) stop(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.state < stopping {
		s.mu.state, s.mu.why = stopping, why
	}
	s.stopServing()
	s.wake()
}

// deposed reports whether the leadership under which the shard loaded has ended.
func (s *Shard) deposed() bool {
	log, ok := s.log.(PartitionLog)
	return ok && !log.Leading()
}

// finished reports whether another shard may replace this one.
func (s *Shard) finished() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.state == over && !s.pool.options.Now().Before(s.mu.until)
}

// take empties the queue. It reports whether the shard is to stop.
func (s *Shard) take() (calls []*Call, stop bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls, s.mu.queue = s.mu.queue, nil
	return calls, s.mu.state >= stopping
}

// run is the shard's goroutine.
func (s *Shard) run() {
	defer close(s.ended)
	defer s.tasks.Wait()
	defer s.giveUp()
	s.timer = time.NewTimer(0)
	defer s.timer.Stop()
	if !s.load() {
		return
	}
	err := s.guarded()
	if err != nil {
		s.stop(coordinator.ErrNotCoordinator)
		s.pool.options.Events.Ended(Ended{Partition: s.partition, Err: err})
	}
	s.finish(err)
}

// guarded runs serve. A panic in the machine ends the shard and not the server; the next shard starts from the log.
func (s *Shard) guarded() (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	return s.serve()
}

// nowMs returns the time for the state machine: the wall clock when the runner was made, continued monotonically. It also
// notes how far the wall clock has moved away.
func (s *Shard) nowMs() int64 {
	wall := s.pool.options.Now()
	even := s.pool.began.UnixMilli() + wall.Sub(s.pool.began).Milliseconds()
	if s.pool.options.Wall != nil {
		wall = s.pool.options.Wall()
	}
	s.skew = wall.UnixMilli() - even
	return even
}

// serve handles requests and timers until the shard stops, or its log ends, which is the error.
func (s *Shard) serve() error {
	for {
		s.isFresh = false
		s.arm()
		select {
		case <-s.news:
			calls, stop := s.take()
			if err := s.handle(calls); err != nil {
				return err
			}
			if stop {
				return nil
			}
		case <-s.landing():
			if err := s.land(); err != nil {
				return err
			}
		case <-s.timer.C:
		}
		if err := s.tick(); err != nil {
			return err
		}
	}
}

// handle passes requests to the machine, in order. All of them count as waiting from the start, so that finish answers
// those that were not reached, whatever ended the shard before.
func (s *Shard) handle(calls []*Call) error {
	first := s.ticket + 1
	for _, c := range calls {
		s.ticket++
		s.waiting[s.ticket] = c
	}
	for i, c := range calls {
		s.machine.Handle(s.nowMs(), first+coordinator.Ticket(i), c.request)
		if s.failed != nil {
			return s.failed
		}
	}
	return nil
}

// arm sets the timer to the machine's next deadline, if there is one.
func (s *Shard) arm() {
	at, ok := s.machine.Next()
	if !ok {
		s.timer.Stop()
		return
	}
	s.timer.Reset(time.Duration(at-s.nowMs()) * time.Millisecond)
}

// ticksAtOnce is after how many timers the requests get a turn, so that no timer can keep them waiting by setting itself again.
const ticksAtOnce = 1000

// tick does what is due.
func (s *Shard) tick() error {
	for range ticksAtOnce {
		if s.failed != nil || !s.machine.Tick(s.nowMs()) {
			break
		}
	}
	return s.failed
}

// clientError returns the part of an error that clients may see.
func clientError(err error) error {
	if errors.Is(err, records.ErrTooLong) {
		return coordinator.ErrRecordTooLarge
	}
	return err
}

// release sends replies when everything appended before them is durable, and the shard is known to have led after their requests
// arrived. An append of this turn shows that. An earlier one does not: it may have been committed just before another node took over.
func (s *Shard) release(replies []coordinator.Reply) {
	if len(replies) > 0 && !s.isFresh {
		s.checkLeadership()
	}
	if n := len(s.flying); n > 0 {
		s.flying[n-1].replies = append(s.flying[n-1].replies, replies...)
		return
	}
	s.give(replies)
}

// leadershipCheck is a [Pending] without records.
type leadershipCheck struct {
	done chan struct{}
	err  error
}

func (c *leadershipCheck) Done() <-chan struct{} { return c.done }

func (c *leadershipCheck) Err() error { return c.err }

func (*leadershipCheck) Expedite() {}

// checkLeadership holds later replies until the log has confirmed that no other node leads it. If one does, the shard ends.
func (s *Shard) checkLeadership() {
	s.isFresh = true
	log, ok := s.log.(PartitionLog)
	if !ok {
		return
	}
	wait := log.CheckLeader()
	if wait == nil {
		return
	}
	check := &leadershipCheck{done: make(chan struct{})}
	s.flying = append(s.flying, flight{pending: check})
	s.tasks.Go(func() {
		check.err = wait(s.life)
		close(check.done)
	})
}

func (s *Shard) give(replies []coordinator.Reply) {
	for _, r := range replies {
		if c := s.waiting[r.To]; c != nil {
			delete(s.waiting, r.To)
			c.answer = r.Answer
			close(c.done)
		}
	}
}

// landing is closed when the oldest records in flight are durable; nil when there are none.
func (s *Shard) landing() <-chan struct{} {
	if len(s.flying) == 0 {
		return nil
	}
	return s.flying[0].pending.Done()
}

// land releases the replies that depended on the oldest records in flight. An error says that they are not durable, and
// then the content of the log is unknown.
func (s *Shard) land() error {
	f := s.flying[0]
	if err := f.pending.Err(); err != nil {
		return err
	}
	s.flying[0] = flight{}
	s.flying = s.flying[1:]
	s.give(f.replies)
	for _, then := range f.then {
		then()
	}
	return nil
}

// Upper bounds, in bytes, of what a batch and each of its records take beyond keys and values.
const (
	batchOverhead  = 61
	recordOverhead = 32
)

// append appends records, see appendPairs.
func (s *Shard) append(rs []coordinator.Record) (Pending, error) {
	return s.appendPairs(encoded(rs), func(ctx context.Context, ms int64, record KeyValue) (Pending, error) {
		return s.log.Append(ctx, ms, []KeyValue{record})
	})
}

// encoded yields the keys and values of records.
func encoded(rs []coordinator.Record) iter.Seq2[KeyValue, error] {
	return func(yield func(KeyValue, error) bool) {
		for _, r := range rs {
			key, value, err := records.Encode(r)
			if !yield(KeyValue{key, value}, err) {
				return
			}
		}
	}
}

// appendPairs appends keys and values, in as many batches as necessary, up to an error that comes with one. A record larger
// than a batch may be goes to large, which returns neither a pending nor an error if it left it out. The pending is that of
// the last batch. After an error some may be in the log, if they did not fit one batch.
func (s *Shard) appendPairs(pairs iter.Seq2[KeyValue, error], large func(context.Context, int64, KeyValue) (Pending, error)) (Pending, error) {
	ctx, cancel := context.WithTimeout(s.life, s.pool.options.AppendTimeout)
	defer cancel()
	var last Pending
	var batch []KeyValue
	size := batchOverhead
	now := func() int64 { return s.pool.options.wallMs() }
	note := func(p Pending, err error, bytes int) error {
		if err == nil && p != nil {
			s.appended += int64(bytes)
			last = p
		}
		return err
	}
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		p, err := s.log.Append(ctx, now(), batch)
		if err := note(p, err, size); err != nil {
			return err
		}
		batch, size = batch[:0], batchOverhead
		return nil
	}
	for pair, err := range pairs {
		if err != nil {
			return last, err
		}
		n := len(pair.Key) + len(pair.Value) + recordOverhead
		if size+n > s.log.MaxBatchBytes() {
			if err := flush(); err != nil {
				return last, err
			}
		}
		if batchOverhead+n > s.log.MaxBatchBytes() {
			p, err := large(ctx, now(), pair)
			if err := note(p, err, batchOverhead+n); err != nil {
				return last, err
			}
			continue
		}
		batch = append(batch, pair)
		size += n
	}
	return last, flush()
}

// refuseAll answers requests that were not handled.
func refuseAll(calls []*Call, err error) {
	for _, c := range calls {
		c.refuse(err)
	}
}

// finish answers everything that waits and ends the shard. Records in flight are waited for, unless the log failed.
func (s *Shard) finish(failed error) {
	why := coordinator.ErrNotAvailable
	if failed != nil {
		why = coordinator.ErrNotCoordinator
		refuseAll(s.leave(), why) // before anything is answered: a client that retries because of the answer finds the next shard
	}
	for failed == nil && len(s.flying) > 0 {
		select {
		case <-s.landing():
			failed = s.land()
		case <-s.life.Done():
			failed = context.Cause(s.life)
		}
	}
	if failed != nil || s.deposed() {
		why = coordinator.ErrNotCoordinator
	}
	for _, c := range s.waiting { // parked, or their answers depend on records that may be lost
		c.refuse(why)
	}
	refuseAll(s.leave(), why)
}

// leave makes way for another shard, which waits until this one's goroutine has ended. It returns the requests that were
// not handled.
func (s *Shard) leave() []*Call {
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.mu.queue
	s.mu.state, s.mu.queue = over, nil
	return calls
}

func (c *Call) refuse(err error) {
	c.answer = c.request.Refuse(err)
	close(c.done)
}
