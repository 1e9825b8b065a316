package sharefetch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// Commit is one write to the coordinator. All changes made while the write before it is in flight share it.
type Commit struct {
	done chan struct{}
	err  error
	wake bool // fetches wait for it
}

// Wait returns nil when the changes are durable. Errors match partition.ErrNotLeader, unless ctx ends.
func (c *Commit) Wait(ctx context.Context) error {
	select {
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Done is closed when the write has ended.
func (c *Commit) Done() <-chan struct{} { return c.done }

// Err is the result of the write, once Done is closed.
func (c *Commit) Err() error { return c.err }

// Expedite does nothing, since the write goes through a coordinator.
func (*Commit) Expedite() {}

// queue is a share-partition during one leader epoch, while sessions or dead letters need it. Memory changes first; if a write fails, the queue
// stops and its successor starts from what the coordinator has.
type queue struct {
	manager  *Manager
	key      queueKey
	log      *partition.Log
	epoch    int32
	ctx      context.Context // its cause is why the queue stopped
	stop     context.CancelCauseFunc
	work     chan struct{}
	warnedAt time.Time // of waiting dead letters; only forward uses it

	mu           sync.Mutex
	state        *sharepartition.Partition // nil while loading
	next         *Commit                   // not yet in flight; nil if none is wanted
	sessions     int
	isForwarding bool  // dead letters are on their way
	recordBytes  int64 // of recent records, to size reads
}

const (
	coordinatorTimeout = 15 * time.Second
	failedLoadPause    = 250 * time.Millisecond // clients retry at once
)

func newQueue(m *Manager, key queueKey, log *partition.Log) *queue {
	q := &queue{manager: m, key: key, log: log, epoch: log.Offsets().LeaderEpoch, work: make(chan struct{}, 1)}
	q.ctx, q.stop = context.WithCancelCause(m.life)
	return q
}

func (q *queue) serves(log *partition.Log) bool {
	return q.ctx.Err() == nil && q.log == log && q.epoch == log.Offsets().LeaderEpoch
}

// attach adds a session, or returns nil if the queue has stopped. The session waits for the commit, which fails if the group's
// offsets were reset since the load.
func (q *queue) attach() *Commit {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ctx.Err() != nil {
		return nil
	}
	q.sessions++
	c := q.commitLocked()
	c.wake = true
	return c
}

// detach removes a session and releases its records.
func (q *queue) detach(member string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sessions--
	// If the partition moves or the node stops, the locks end with the queue, and the records keep their attempt.
	stays := q.serves(q.log) && q.log.Leads() && !q.manager.stopping.Load()
	if stays && q.state != nil && q.state.ReleaseAll(member) {
		q.log.Wake()
	}
	q.commitLocked()
}

// holds reports whether a member has locks.
func (q *queue) holds(member string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.state != nil && q.state.Holds(member, q.manager.now())
}

func (q *queue) commit() *Commit {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.commitLocked()
}

// commitLocked asks for a write. It is completed only if the queue has not stopped yet.
func (q *queue) commitLocked() *Commit {
	if q.next == nil {
		q.next = &Commit{done: make(chan struct{})}
		select {
		case q.work <- struct{}{}:
		default:
		}
	}
	return q.next
}

func (q *queue) complete(c *Commit, err error) {
	c.err = err
	close(c.done)
	if c.wake || err != nil {
		q.log.Wake()
	}
}

// fail stops the queue. Clients get the error on which they fetch again.
func (q *queue) fail(err error) error {
	if q.ctx.Err() == nil && !errors.Is(err, sharestate.ErrFenced) {
		q.manager.o.Log.Warn("the state of a share group is unavailable", "group", q.key.group, "partition", q.log.String(), "error", err)
	}
	q.stop(fmt.Errorf("%w: share state: %v", partition.ErrNotLeader, err))
	return context.Cause(q.ctx)
}

func (q *queue) run(settings Settings) {
	token, err := q.load(settings)
	if err != nil {
		_ = backoff.Sleep(q.ctx, failedLoadPause)
		_ = q.fail(err)
	}
	for q.ctx.Err() == nil {
		select {
		case <-q.work:
			q.write(token)
		case <-q.ctx.Done():
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state = nil
	q.complete(q.commitLocked(), context.Cause(q.ctx))
}

func (q *queue) load(settings Settings) (token int32, err error) {
	ctx, cancel := context.WithTimeout(q.ctx, coordinatorTimeout)
	defer cancel()
	arrival := q.log.Offsets() // records that arrive during the load are not older than the first fetch
	state, token, err := q.manager.o.Coordinator.LoadShare(ctx, q.key.group, q.key.id, q.epoch)
	if err == nil && state.Next < 0 {
		state.Next, err = q.startOffset(ctx, settings, arrival)
	}
	if err != nil {
		return 0, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state = sharepartition.New(state, q.log.Offsets().LogEnd)
	return token, nil
}

func (q *queue) startOffset(ctx context.Context, settings Settings, o partition.Offsets) (int64, error) {
	if settings.StartAt == partition.Earliest {
		return o.LogStart, nil
	}
	if settings.StartAt != partition.Latest {
		if found, err := q.log.ListOffset(ctx, settings.StartAt, settings.Isolation); err != nil || found.Offset >= 0 {
			return found.Offset, err
		}
	}
	// On a scheduled topic this is the first record that is not due, so no job that is still to come is skipped.
	found, err := q.log.ListOffset(ctx, partition.Latest, settings.Isolation)
	return min(found.Offset, o.HighWatermark), err
}

// write stores all changes so far, and stops the queue if that fails or nobody uses it any more.
func (q *queue) write(token int32) {
	q.mu.Lock()
	givenUp, letters := q.settleFailedLocked()
	c, change := q.next, q.state.TakeChange()
	change.GivenUp = givenUp
	q.next = nil
	q.mu.Unlock()

	q.warnOfGivingUp(givenUp)
	ctx, cancel := context.WithTimeout(q.ctx, coordinatorTimeout)
	defer cancel()
	err := q.manager.o.Coordinator.StoreShare(ctx, q.key.group, q.key.id, token, change)
	if err != nil {
		err = q.fail(err)
	} else {
		q.manager.o.Exhausted(sharestate.Count(givenUp))
	}
	q.complete(c, err)

	q.mu.Lock()
	defer q.mu.Unlock()
	if err == nil && letters != nil {
		q.isForwarding = true
		q.manager.running.Go(func() { q.forward(*letters) })
	}
	if q.sessions == 0 && q.next == nil && !q.isForwarding {
		q.stop(partition.ErrNotLeader)
	}
}

// advanceLocked brings the state up to the present, and reports whether there is one.
func (q *queue) advanceLocked(limits sharepartition.Limits, now int64) bool {
	if q.state == nil || q.ctx.Err() != nil {
		return false
	}
	q.state.Limits = limits
	if q.state.Expire(now) {
		q.commitLocked()
	}
	return true
}

func (q *queue) acknowledge(member string, acks []sharepartition.Ack, limits sharepartition.Limits) (*Commit, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.manager.now()
	if !q.advanceLocked(limits, now) {
		return nil, sharestate.ErrNotAcquired
	}
	full := q.state.Full()
	released, err := q.state.Acknowledge(member, acks, now)
	if err != nil {
		return nil, err
	}
	if released || full {
		q.log.Wake()
	}
	return q.commitLocked(), nil
}
