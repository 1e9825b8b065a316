package partition

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/internal/engine/partition/isr"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Errors of replicated logs; match them with errors.Is. Clients retry all of them.
var (
	// ErrNotEnoughReplicas says that fewer replicas are in sync than min.insync.replicas. Nothing was appended, unless the
	// error also matches [ErrNotEnoughReplicasAfterAppend].
	ErrNotEnoughReplicas = errors.New("fewer replicas are in sync than min.insync.replicas")
	// ErrNotEnoughReplicasAfterAppend says that the in-sync set shrank while the records were being replicated.
	ErrNotEnoughReplicasAfterAppend = fmt.Errorf("the records were appended, but %w", ErrNotEnoughReplicas)
	// ErrOffsetNotAvailable says that a new leader's high watermark may still be below the previous leader's.
	ErrOffsetNotAvailable = errors.New("the new leader's high watermark has not caught up yet")
)

// ReplicaOptions make a log one replica of a partition. It opens as a follower.
type ReplicaOptions struct {
	Node int32
	// CaughtUp is called when the leader has something to propose, as when a follower may join the in-sync set. It must not block.
	CaughtUp func()
	// Truncating, if set, is called before a follower removes the records from an offset on because its leader lacks them.
	// committed says that some are below the high watermark. It may read files. After an error nothing is removed.
	Truncating func(files *kafkalog.Log, from int64, committed bool) error
	// Discarding, if set, is called before a follower empties its log to copy it anew. mayBeLastCopy says that only the leader has
	// the records too. After an error nothing is removed.
	Discarding func(files *kafkalog.Log, mayBeLastCopy bool) error
	// Truncated is called after a truncation and before the next append, to lower the checkpoints durably.
	Truncated func() error
}

// Role is what the metadata says about a partition. The log keeps the slices.
type Role struct {
	Leader, LeaderEpoch int32
	Version             uint32 // of the assignment
	Replicas, InSync    []int32
	Adding              int // how many of the replicas a reassignment is still adding
	// Eligible are replicas outside InSync that have every committed record. While there are any, no new record is committed.
	Eligible []int32
	// Watermark is the high watermark that [Replica.ProposeWatermark] had stored, or nil. It is nil without eligible replicas.
	Watermark *int64
	// Deletion is what [Replica.ProposeDeletion] had stored, if anything.
	Deletion Deletion
}

// Replica is the replication side of a [Log]. It is safe for concurrent use.
type Replica struct {
	log         *diskLog
	options     *ReplicaOptions
	leads       atomic.Bool // changes under the log's appending lock
	writeFailed atomic.Bool
	generation  atomic.Uint64 // of this log; see [Read].Generation
	copying     atomic.Uint64 // the generation of the leader's log with which this one began, or 0

	isCandidate    bool // in sync or eligible; guarded by the log's appending lock
	isLeaderAlone  bool // no other replica is a candidate; guarded by the same lock
	isFreshCopy    bool // it has only what this leader has sent since it was last a candidate; guarded by the same lock
	lacksCommitted atomic.Bool

	mu        sync.Mutex   // taken after the log's appending lock
	local     int64        // offsets below it are durable here, by the topic's rule
	tracker   *isr.Tracker // nil unless it leads
	complete  int          // replicas that are not being added; caps min.insync.replicas
	commits   []*commit
	leaderHW  int64  // as last fetched
	lastRound *round // of the last fetched records

	storedDeletion Deletion // as in the role
	wantedDeletion int64    // the log start that the assignment must have, in this leader epoch
}

// commit is an append that waits for the high watermark.
type commit struct {
	end  int64
	done chan struct{}
	err  error
}

// Expedite does nothing, since followers fetch without delay.
func (*commit) Expedite() {}

func (c *commit) Done() <-chan struct{} { return c.done }

func (c *commit) Err() error {
	select {
	case <-c.done:
		return c.err
	default:
		return nil
	}
}

func (c *commit) finish(err error) {
	c.err = err
	close(c.done)
}

// Replica returns nil unless the log was opened with [Options.Replica].
func (l *Log) Replica() *Replica {
	if !l.OnDisk() {
		return nil
	}
	return l.disk.replica
}

// Leads reports whether the log is open and this node leads it. It never waits.
func (l *Log) Leads() bool { return l.ended() == nil && !l.follows() }

func (l *Log) follows() bool { return l.Replica() != nil && !l.Replica().leads.Load() }

// SetRole makes the replica a leader or a follower. When a leader epoch ends, appends that wait for other replicas fail with
// [ErrNotLeader]; the next leader may still commit them. Errors match [ErrStorage].
func (r *Replica) SetRole(role Role) error {
	l := r.log
	defer l.front.moved()
	l.front.appending.Lock()
	defer l.front.appending.Unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	leads := role.Leader == r.options.Node
	if !leads || role.LeaderEpoch != l.front.epoch.Load() {
		r.leads.Store(false)
		r.tracker, r.leaderHW, r.wantedDeletion = nil, 0, 0
		r.abortLocked(ErrNotLeader)
	}
	if role.LeaderEpoch != l.front.epoch.Load() {
		r.copying.Store(0)
		r.isFreshCopy = false
		r.lacksCommitted.Store(false)
		l.front.epoch.Store(role.LeaderEpoch)
	}
	r.isCandidate = slices.Contains(role.InSync, r.options.Node) || slices.Contains(role.Eligible, r.options.Node)
	r.isFreshCopy = r.isFreshCopy && !r.isCandidate
	r.isLeaderAlone = len(role.InSync)+len(role.Eligible) < 2
	if !leads {
		return nil
	}
	if r.tracker == nil {
		end := l.store.LogEnd()
		if err := l.store.AssignEpoch(role.LeaderEpoch, end); err != nil {
			return l.front.storageError("write the leader epoch", err, true)
		}
		if err := r.repeatDeletion(role.Deletion); err != nil {
			return err
		}
		r.tracker = isr.New(role.Leader, end, monotonic())
	}
	r.tracker.Update(isr.Assignment{
		Version: role.Version, Replicas: role.Replicas, InSync: role.InSync, Eligible: role.Eligible, Watermark: role.Watermark,
	})
	r.storedDeletion = role.Deletion
	r.complete = len(role.Replicas) - role.Adding
	r.advanceLocked()
	if !r.enoughLocked() {
		r.abortLocked(ErrNotEnoughReplicasAfterAppend)
	}
	r.leads.Store(true)
	return nil
}

// stored records that offsets below end are durable on this node, by the topic's rule.
func (l *diskLog) stored(end int64) (raised bool) {
	r := l.replica
	if r == nil {
		return raise(&l.hw, end)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.local = max(r.local, end)
	return r.advanceLocked()
}

// advanceLocked raises the high watermark as far as the replicas allow, and completes the appends below it.
func (r *Replica) advanceLocked() (raised bool) {
	committed := min(r.local, r.leaderHW)
	if r.tracker != nil {
		committed = r.tracker.Committed(r.local, r.minInSyncLocked())
	}
	if !raise(&r.log.hw, committed) {
		return false
	}
	if invariant.Enabled {
		r.checkWatermarkLocked()
	}
	if r.tracker == nil {
		return true
	}
	var err error
	if !r.enoughLocked() {
		err = ErrNotEnoughReplicasAfterAppend
	}
	hw := r.log.hw.Load()
	r.commits = slices.DeleteFunc(r.commits, func(c *commit) bool {
		if c.end <= hw {
			c.finish(err)
		}
		return c.end <= hw
	})
	return true
}

func (r *Replica) minInSyncLocked() int {
	return topicconfig.MinInSync(r.log.front.settings.Load().config.ChosenMinInSync(), r.complete)
}

func (r *Replica) enoughLocked() bool { return r.tracker.Enough(r.minInSyncLocked()) }

// offsetsLocked must be called under the lock, so that a deletion of records either shows in them or waits for a follower that
// joins.
func (r *Replica) offsetsLocked() isr.Log {
	l := r.log
	return isr.Log{Start: l.store.LogStart(), HighWatermark: l.hw.Load(), End: l.store.LogEnd()}
}

// abort fails the appends that wait for other replicas. r may be nil, as in the two methods that follow.
func (r *Replica) abort(err error) {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.abortLocked(err)
	}
}

// admit returns why a client's append is refused, or nil.
func (r *Replica) admit(acks int16) error {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.tracker == nil:
		return ErrNotLeader
	case acks == -1 && !r.enoughLocked():
		return ErrNotEnoughReplicas
	}
	return nil
}

// replicate makes an append with acks=all wait for the followers. The caller holds the appending lock.
func (r *Replica) replicate(a *Append, acks int16) *Append {
	if r == nil {
		return a
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if acks == -1 && a.LastOffset >= r.log.hw.Load() {
		c := &commit{end: a.LastOffset + 1, done: make(chan struct{})}
		r.commits, a.Pending = append(r.commits, c), c
		if err := r.log.syncer.failure(); err != nil {
			r.abortLocked(err)
		}
		if r.tracker != nil && !r.enoughLocked() {
			r.abortLocked(ErrNotEnoughReplicasAfterAppend)
		}
	}
	return a
}

func (r *Replica) abortLocked(err error) {
	for _, c := range r.commits {
		c.finish(err)
	}
	r.commits = nil
}

// catchingUp reports whether a new leader has yet to commit what it inherited.
func (r *Replica) catchingUp() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.tracker != nil && !r.tracker.IsCurrent(r.log.hw.Load())
}

// Fetched records a follower's progress in a leader epoch. The caller has checked that its log does not diverge. The error
// is [ErrNotLeader].
func (r *Replica) Fetched(leaderEpoch int32, f isr.Fetch) error {
	l := r.log
	r.mu.Lock()
	if r.tracker == nil || leaderEpoch != l.front.epoch.Load() {
		r.mu.Unlock()
		return ErrNotLeader
	}
	start := r.tracker.LogStart(math.MaxInt64)
	known := r.tracker.Fetched(f, l.store.LogEnd(), monotonic())
	moved := r.advanceLocked() || start != r.tracker.LogStart(math.MaxInt64)
	joins := r.tracker.CanJoin(f, r.offsetsLocked())
	r.mu.Unlock()
	if !known {
		return ErrNotLeader
	}
	if moved {
		l.front.moved()
	}
	if joins {
		r.options.CaughtUp()
	}
	return nil
}

// ProposeInSync returns the in-sync set that the leader must store in the metadata, or nil if there is nothing to change.
func (r *Replica) ProposeInSync(review isr.Review) []int32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tracker == nil {
		return nil
	}
	return r.tracker.Propose(review, r.offsetsLocked())
}

// ProposeWatermark returns the high watermark that the leader must store in the successor of a version of the assignment, or nil.
// It lets later leaders serve what is committed, although the eligible replicas are away and cannot confirm it.
func (r *Replica) ProposeWatermark(version uint32) *int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	watermark := r.log.hw.Load()
	if r.tracker == nil || !r.tracker.ShouldStore(version, watermark) {
		return nil
	}
	return new(watermark)
}

// Read is [Log.Read] for a follower: it reads up to the log end, and sets [Read].Generation.
func (r *Replica) Read(ctx context.Context, fetch int64, maxBytes int, minOne bool) (Read, error) {
	generation := r.generation.Load()
	read, err := r.read(ctx, fetch, maxBytes, minOne)
	if err != nil {
		return read, err
	}
	return r.withGeneration(read, fetch, generation), nil
}

func (r *Replica) read(ctx context.Context, fetch int64, maxBytes int, minOne bool) (Read, error) {
	l := r.log
	if !l.front.Leads() {
		return Read{}, ErrNotLeader
	}
	o := l.Offsets()
	if fetch < o.LogStart || fetch > o.LogEnd {
		return Read{Offsets: o}, &OffsetError{Offset: fetch, Start: o.LogStart, End: o.LogEnd}
	}
	if l.tiered(fetch) {
		return Read{Offsets: o}, ErrOffsetMoved
	}
	if fetch == o.LogEnd || (maxBytes <= 0 && !minOne) {
		return Read{Offsets: o}, nil
	}
	records, _, err := l.front.backend.Read(ctx, fetch, o.LogEnd, ReadUncommitted, maxBytes)
	if err != nil || (!minOne && records.Len() > int64(maxBytes)) {
		records.Release()
		return Read{Offsets: o}, err
	}
	return Read{Records: records, Offsets: o}, nil
}

// WriteFailed reports whether the disk has refused a write since the last call, even if the log remains usable.
func (r *Replica) WriteFailed() bool { return r.writeFailed.Swap(false) }

func (r *Replica) noteWriteFailure() {
	if r != nil {
		r.writeFailed.Store(true)
	}
}
