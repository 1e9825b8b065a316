package sharefetch

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharepartition"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharestate"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

// Fetch collects the records of one response, over all its partitions.
type Fetch struct {
	MaxRecords, MaxBytes int64
	// Exact makes MaxRecords a hard limit. Otherwise the last batch is acquired whole.
	Exact bool

	// Buffer holds the batches. The caller may supply an empty one.
	Buffer []byte
	// Records counts what was acquired.
	Records int64
	// Wait is lowered to when another attempt may find records although no log has fired its wakers.
	Wait time.Duration
	// AwaitsAcks says that the member gets no more records until it has acknowledged those that it holds. The caller answers soon,
	// since the acknowledgements may be queued behind this fetch.
	AwaitsAcks bool
}

// Acquired is what a member got of one partition.
type Acquired struct {
	Batches []byte // whole, so they may hold other records too; aliases [Fetch.Buffer]
	Ranges  []sharestate.Range

	queue      *queue
	waitLeader func(context.Context) error // may be nil
	metSuspect bool                        // the next record is one that may crash its member; see [Session.Acquire]
}

// Confirm returns nil if the records may be sent. Otherwise another node may have taken the partition over, and members may have
// accepted the records there. Errors match partition.ErrNotLeader, unless ctx ends.
func (a Acquired) Confirm(ctx context.Context) error {
	if a.waitLeader == nil {
		return nil
	}
	err := a.waitLeader(ctx)
	if err != nil && ctx.Err() == nil {
		a.queue.stop(err) // the locks end with it, and the records keep their attempt
	}
	return err
}

const (
	maxRead = 1 << 20
	// maxScan bounds the bytes that one attempt reads under the queue's lock without delivering them.
	maxScan = 1 << 20
)

// noWait makes a read of an object store go on in the background, and fire the log's wakers when it is done.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// acquisition is one attempt on one queue, under its lock.
type acquisition struct {
	queue     *queue
	fetch     *Fetch
	member    string
	isolation partition.Isolation
	now, wall int64 // ms
	holdsNone bool  // the member is known to hold no record on this node

	offset  int64 // nothing below is looked at again
	scanned int
	full    bool // the next batch does not fit
	ranges  []sharestate.Range

	metSuspect bool
}

func (q *queue) acquire(member string, settings Settings, f *Fetch, holdsNone bool) (got Acquired, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	a := acquisition{
		queue: q, fetch: f, member: member, isolation: settings.Isolation, now: q.manager.now(), wall: q.manager.o.Now().UnixMilli(),
		holdsNone: holdsNone,
	}
	if !q.advanceLocked(settings.Limits, a.now) {
		return got, nil
	}
	a.skip(q.state.Start(), q.log.Offsets().LogStart-1)
	begin := len(f.Buffer)
	for more := true; more && err == nil && !a.satisfied(); {
		more, err = a.read()
	}
	got.metSuspect = a.metSuspect
	if len(a.ranges) > 0 {
		got.Batches, got.Ranges, got.queue = f.Buffer[begin:], a.ranges, q
		got.waitLeader = q.manager.o.Coordinator.CheckLeader(q.log, q.epoch, q.commit)
		return got, nil // an error recurs with the next fetch
	}
	if at := q.state.NextEvent(a.now); a.scanned >= maxScan {
		f.Wait = 0
	} else if at != sharepartition.Never {
		f.Wait = min(f.Wait, time.Duration(at-a.now)*time.Millisecond)
	}
	return got, err
}

func (a *acquisition) satisfied() bool {
	return a.full || a.fetch.Records >= a.fetch.MaxRecords || a.scanned >= maxScan || a.queue.state.Full()
}

func (a *acquisition) skip(first, last int64) {
	if a.queue.state.Skip(first, last) {
		a.queue.commitLocked()
	}
}

// read reads at the next available offset, and keeps in the buffer only the batches of which records were acquired.
func (a *acquisition) read() (more bool, err error) {
	f := a.fetch
	first, last, ok := a.queue.state.Available(a.offset, a.now)
	if !ok {
		return false, nil
	}
	size := min(min(f.MaxRecords-f.Records, last-first+1)*a.queue.recordBytes, maxRead)
	read, err := a.queue.log.ReadAhead(noWait, first, a.isolation, int(max(size, 1)))
	defer read.Records.Release()
	if errors.Is(err, context.Canceled) || errors.Is(err, partition.ErrOffsetOutOfRange) { // still loading, or just deleted
		return false, nil
	}
	if err != nil {
		return false, err
	}
	buffer, err := read.Records.AppendTo(f.Buffer)
	if err != nil {
		return false, err
	}
	rest := buffer[len(f.Buffer):]
	f.Buffer, a.offset = buffer[:len(f.Buffer)], first
	for len(rest) > 0 && !a.satisfied() {
		var b batch.Batch
		if b, rest, err = batch.Next(rest); err != nil {
			return false, err
		}
		if a.take(b, &read.Aborted) {
			f.Buffer = append(f.Buffer, b...) // in place
		} else {
			a.scanned += len(b)
		}
	}
	return a.offset > first, nil
}

// recheckMs bounds a deferral, so that a step of the wall clock or a changed delivery mode delays records by no more.
const recheckMs = 10 * 60 * 1000

// take decides on one batch, and reports whether the member got records of it.
func (a *acquisition) take(b batch.Batch, aborted *[]partition.AbortedTxn) bool {
	f, first, last := a.fetch, max(b.BaseOffset(), a.offset), b.LastOffset()
	a.skip(a.offset, first-1) // removed by compaction
	a.offset = last + 1
	covers := func(t partition.AbortedTxn) bool { return t.ProducerID == b.ProducerID() && t.FirstOffset <= last }
	switch due := a.queue.log.DueAt(b.MaxTimestamp()); {
	case b.Attributes().Control():
		*aborted = slices.DeleteFunc(slices.Clone(*aborted), covers)
		a.skip(first, last)
	case b.Count() == 0 || (b.Attributes().Transactional() && slices.ContainsFunc(*aborted, covers)):
		a.skip(first, last)
	case due > a.wall:
		a.queue.recordBytes = int64(len(b))/int64(b.Count()) + 1
		a.queue.state.Defer(first, last, a.now+min(due-a.wall, recheckMs))
	case len(f.Buffer) > 0 && int64(len(f.Buffer)+len(b)) > f.MaxBytes:
		a.full = true
	default:
		a.queue.recordBytes = int64(len(b))/int64(b.Count()) + 1
		return a.lock(first, last) > 0
	}
	return false
}

// lock acquires records of one batch and returns their number. A last attempt is the only record of its fetch, so that a record
// on which members fail does not use up the attempts of its neighbours.
func (a *acquisition) lock(first, last int64) (n int64) {
	f, limit := a.fetch, int64(math.MaxInt64)
	if f.Exact {
		limit = f.MaxRecords - f.Records
	}
	suspect, mayCrash, found := a.queue.state.LastAttempt(first, last)
	if found {
		last, a.full, a.metSuspect = suspect-1, true, mayCrash
	}
	if first <= last {
		n = a.queue.state.Acquire(&a.ranges, a.member, first, last, limit, a.now)
	}
	if found && f.Records+n == 0 && (a.holdsNone || !mayCrash) {
		n, f.MaxRecords = a.queue.state.Acquire(&a.ranges, a.member, suspect, suspect, 1, a.now), 1
	}
	f.Records += n
	return n
}
