package kafkalog

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/batch"
)

// Record is one record. Key and Value are nil when null, and Timestamp counts from the Unix epoch.
//
//	struct {
//		Offset    int64
//		Timestamp int64 // ms; in a LogAppendTime batch the append time
//		Key       []byte
//		Value     []byte
//		Headers   []RecordHeader
//	}
type Record = batch.Record

// AppendRecords adds records to the log as one uncompressed batch, all or none, and returns when they are durable. It ignores their
// Offset, gives the present time to those whose Timestamp is 0, and keeps no reference to them. Concurrent calls share their writes
// and syncs. For compression, a producer id or a transaction, build a batch and call [Log.Append] and [Log.SyncTo].
//
// If ctx ends while the call waits for its turn, nothing is appended. Once its write has begun it waits for the device.
// Other errors come from Append and from SyncTo. After one of SyncTo, the records are in the log at the returned offsets but
// may not be durable; if it matches [ErrTryAgain], repeat only SyncTo. It is an [ErrInvalidBatch] to pass no record, or one without a
// key to a compacted log.
func (l *Log) AppendRecords(ctx context.Context, o AppendOptions, records ...Record) (Appended, error) {
	if err := ctx.Err(); err != nil {
		return Appended{}, err
	}
	if l.config.Load().Policy.Has(PolicyCompact) && slices.ContainsFunc(records, func(r Record) bool { return r.Key == nil }) {
		return Appended{}, &BatchError{Offset: -1, Err: errNoKey}
	}
	a := l.env.durableAppends.Get().(*durableAppend)
	defer l.env.recycle(a)
	if err := a.encode(records, l.env.nowMs()); err != nil {
		return Appended{}, &BatchError{Offset: -1, Err: err}
	}
	a.item = GroupItem{Batch: a.encoded, Options: o, At: NextOffset}
	leads, err := l.commits.await(ctx, a)
	if err != nil {
		return Appended{}, err
	}
	if leads {
		l.commitWaiting()
	}
	return a.item.Result, a.item.Err
}

var errNoKey = errors.New("a record has no key, so compaction would remove it")

// durableAppend is one call of [Log.AppendRecords]. Its memory is reused.
type durableAppend struct {
	builder batch.Builder
	encoded batch.Batch
	item    GroupItem
	turn    chan bool // gets true if the call is to write all that wait, and false once another one has written it
}

func newDurableAppend() any { return &durableAppend{turn: make(chan bool, 1)} }

// recycle keeps a call's memory for the next, unless it is large.
func (e *Env) recycle(a *durableAppend) {
	if a.builder.Size() <= stageBytes {
		a.item = GroupItem{}
		e.durableAppends.Put(a)
	}
}

func (a *durableAppend) encode(records []Record, now int64) error {
	a.builder.Reset(batch.BuilderOptions{})
	for i := range records {
		r := &records[i]
		timestamp := r.Timestamp
		if timestamp == 0 {
			timestamp = now
		}
		a.builder.Add(timestamp, r.Key, r.Value, r.Headers...)
	}
	room := slices.Grow(a.encoded[:0], a.builder.Size())
	built, err := a.builder.AppendTo(room)
	a.encoded = room[:len(built)] // built has lost the capacity
	return err
}

// commitQueue lets one call of [Log.AppendRecords] at a time, the leader, write and sync for all that wait. Its lock is a leaf.
type commitQueue struct {
	mu      sync.Mutex
	waiting []*durableAppend // the first one leads, unless a group is being written
	isBusy  bool             // there is a leader

	// These belong to the leader, and keep their memory.
	group []*durableAppend
	items []GroupItem
}

// await queues a call, and returns when it is to lead or has its result.
func (q *commitQueue) await(ctx context.Context, a *durableAppend) (leads bool, err error) {
	q.mu.Lock()
	q.waiting = append(q.waiting, a)
	leads = !q.isBusy
	q.isBusy = true
	q.mu.Unlock()
	if leads {
		return true, nil
	}
	select {
	case leads = <-a.turn:
		return leads, nil
	case <-ctx.Done():
	}
	if q.withdraw(a) {
		return false, ctx.Err()
	}
	return <-a.turn, nil
}

// withdraw takes a call out of the queue, unless it is being written or was told to lead.
func (q *commitQueue) withdraw(a *durableAppend) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiting, a)
	if i < 0 || len(a.turn) > 0 {
		return false
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
	return true
}

// commitWaiting appends and syncs all that wait, gives each call its result, and hands the lead to the first that came meanwhile.
func (l *Log) commitWaiting() {
	q := &l.commits
	q.mu.Lock()
	q.group, q.waiting = q.waiting, q.group[:0]
	q.mu.Unlock()

	for _, a := range q.group {
		q.items = append(q.items, a.item)
	}
	l.AppendGroup(q.items)
	_, syncErr := l.SyncTo()
	for i, a := range q.group {
		a.item = q.items[i]
		if a.item.Err == nil && a.item.Result.LastOffset >= l.flushed.Load() {
			a.item.Err = syncErr
		}
		if i > 0 {
			a.turn <- false
		}
	}
	clear(q.group)
	clear(q.items)
	q.items = q.items[:0]

	q.mu.Lock()
	defer q.mu.Unlock()
	q.isBusy = len(q.waiting) > 0
	if q.isBusy {
		q.waiting[0].turn <- true
	}
}
