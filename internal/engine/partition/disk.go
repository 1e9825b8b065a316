package partition

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/engine/partition/journal"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// diskLog is the backend of a [Log] on local disk: a kafkalog.Log that the flusher syncs. Each of its exported methods follows the
// Log's method of the same name.
type diskLog struct {
	front *Log

	store      store
	replica    *Replica // nil outside a cluster
	tier       Tier
	flusher    *Flusher
	syncer     syncer
	maintainer *Maintainer
	upkeep     upkeep

	hw atomic.Int64 // never goes back

	told  atomic.Bool // reported that its disk failed and it accepts no more appends
	woken atomic.Bool // likewise those that wait for its records

	barrier sync.Mutex // held while the journal barrier is written
}

func (l *diskLog) String() string { return l.front.String() }

func (*diskLog) Dense(int64) bool { return false }

// newLog puts a Log over a store. It does no I/O.
func newLog(o Options, under store, s *settings) *Log {
	l := &diskLog{front: newFront(o, s), store: under, tier: o.Tier, flusher: o.Flusher, maintainer: o.Maintainer}
	l.front.backend, l.front.disk = l, l
	if o.Replica != nil {
		l.replica = &Replica{log: l, options: o.Replica, leaderHW: max(o.HighWatermark, under.LogStart())}
		l.replica.generation.Store(newGeneration())
		if files := l.files(); files != nil { // only committed records are compacted, and the checkpoint may be older
			l.replica.leaderHW = max(l.replica.leaderHW, files.CompactedBelow())
		}
	}
	l.syncer.flusher = o.Flusher
	l.syncer.budget = budget.New(o.Flusher.options.MaxUnsyncedBytesPerLog)
	l.syncer.sync = l.syncStore
	l.syncer.advance = l.synced
	l.syncer.failing = l.reportFailed
	l.syncer.report = l.reportSync
	l.syncer.tail = under.UnsyncedTail
	l.syncer.inMemory = under.HasTailInMemory
	l.syncer.settle = l.settle
	l.syncer.key = journal.Key{Topic: o.TopicID, Partition: o.Index}
	l.upkeep.task = o.Maintainer.newTask(l.maintain)
	return l.front
}

// start assumes leadership and makes what is in the log visible.
func (l *diskLog) start(epoch int32, clean bool) error {
	l.front.epoch.Store(epoch)
	if l.replica == nil {
		if err := l.store.AssignEpoch(epoch, l.store.LogEnd()); err != nil {
			return l.front.storageError("write the leader epoch", err, true)
		}
	}
	end := l.store.LogEnd()
	if !clean {
		var err error
		if end, err = l.syncStore(); err != nil {
			return err
		}
	}
	if l.store.Size() == 0 { // the journal may hold records of a removed replica of this partition
		if err := l.voidJournal(); err != nil {
			return err
		}
	}
	l.syncer.durable.Store(end)
	l.stored(end)
	l.upkeep.producers.Store(len(l.store.ActiveProducers()) > 0)
	l.scheduleUpkeep()
	return nil
}

func (l *diskLog) Size() int64 { return l.store.Size() }

func (l *diskLog) SetConfig(c topicconfig.Config) {
	s := newSettings(c)
	l.front.appending.Lock()
	if !s.queues() { // the next append makes the queued ones visible too
		_ = l.store.WriteQueued() // a failure refuses that append
	}
	l.front.settings.Store(s)
	l.store.SetConfig(s.logConfig(l.maintainer.producerExpiry()))
	end := l.store.LogEnd()
	behind := l.syncer.durable.Load() < end
	l.front.appending.Unlock()
	if behind && s.mode == flushOS {
		l.rearmFlush(s) // flush.ms counts from now
	}
	if behind && (s.mode != flushOS || l.hw.Load() < end) { // or a sync that could not begin was to be retried
		l.syncer.kick()
	}
	l.scheduleUpkeep()
}

func (l *diskLog) Failed() error { return l.syncer.failure() }

func (l *diskLog) Close() error {
	var done kafkalog.Closed
	if l.syncer.failure() == nil {
		done.Sync = l.store.Sync()
	}
	done.Close = l.store.Close()
	return l.closedFiles(done)
}

// closedFiles returns the error that keeps the log from being closed cleanly.
func (l *diskLog) closedFiles(done kafkalog.Closed) error {
	failed := l.syncer.failure()
	if failed == nil && done.Sync != nil {
		failed = l.front.storageError("sync", done.Sync, true)
		l.reportFailed(failed)
		l.syncer.fail(failed)
		l.wakeFailed()
	}
	if done.Close != nil {
		failed = errors.Join(failed, l.front.storageError("close", done.Close, true))
	}
	return failed
}

func (l *diskLog) discardFiles(retire func() (string, error)) error {
	l.barrier.Lock() // no barrier is written into the directory from here on
	l.store.Fence()
	l.barrier.Unlock()
	closed := l.store.Close()
	dir, err := retire()
	if err != nil {
		return l.front.storageError("put the directory aside", err, true)
	}
	l.front.mu.Lock()
	l.front.mu.dir = dir
	l.front.mu.Unlock()
	if closed != nil {
		return l.front.storageError("close", closed, true)
	}
	l.front.events.Removed(Removed{Topic: l.front.topic, Partition: l.front.index, Dir: dir})
	return nil
}

// syncStore makes everything in the log durable and returns the offset below which that now holds.
func (l *diskLog) syncStore() (int64, error) {
	end, err := l.store.SyncTo()
	if err != nil {
		return 0, l.front.storageError("sync", err, !errors.Is(err, kafkalog.ErrTryAgain))
	}
	return end, nil
}

// reportFailed reports to the events, once, that the log accepts no more appends. It comes before the answers that say so:
// whoever gets one finds the reason in the server's log.
func (l *diskLog) reportFailed(err error) {
	if !l.told.Swap(true) {
		l.front.events.Failed(Failed{Topic: l.front.topic, Partition: l.front.index, Err: err})
	}
}

// wakeFailed has those that wait for records look, once, at a log that accepts no more appends.
func (l *diskLog) wakeFailed() {
	if !l.woken.Swap(true) {
		l.replica.abort(cmp.Or(l.syncer.failure(), ErrStorage))
		l.front.moved()
	}
}

// reportSync reports the result of a sync. The syncer calls it after the round was released.
func (l *diskLog) reportSync(r *round, err error) {
	l.front.events.Synced(Synced{
		Topic: l.front.topic, Partition: l.front.index,
		Appends: r.appends, Bytes: r.bytes, End: r.end, Took: r.ended.Sub(r.began), Err: err,
	})
	switch {
	case final(err):
		l.wakeFailed()
	case err != nil:
		// Nobody waits for what is in the log any more, and the next append may be a long time coming.
		l.arm(&l.upkeep.flush, monotonic().Add(syncRetryDelay))
	case r.journaled:
		l.armSettle(monotonic())
	}
	if err == nil && l.replica != nil && !r.raised { // readers wait for another replica
		l.front.changed()
		return
	}
	l.front.moved()
}
