package partition

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// upkeep is when a log next needs what, on the monotonic clock: deadlines that are set once must not move with the time of
// day. A zero time means not until something happens: an idle log without records has
// three zeros and is not in the maintainer's heap.
type upkeep struct {
	task *Task

	// scheduled is set while the deadlines follow from what is in the log; the first append after it was cleared sets them.
	scheduled atomic.Bool
	// producers says that the log may know producers that can expire.
	producers atomic.Bool
	// settleEnd is the log end at the last settle. It is the maintainer's.
	settleEnd int64
	// armedStart is the log start when the erasure was scheduled, and erasureStart that of the last one which has begun and not failed.
	armedStart, erasureStart atomic.Int64
	// erasureFailed says that the last erasure did.
	erasureFailed atomic.Bool

	mu        sync.Mutex
	flush     time.Time // flush.ms
	retention time.Time
	erasure   time.Time // of deleted batches
	expiry    time.Time // of producers
	settle    time.Time // of what only the journal has durably
	retry     time.Time // not before, after a failure
}

// settleDelay is how long after an append, and up to twice as long, a log is examined of which the journal holds records:
// one that got no records since the previous look is synced. It holds a descriptor until then, and nothing else may sync
// it for a long time.
const settleDelay = 30 * time.Second

// retryDelay is how long maintenance that failed waits.
const retryDelay = time.Minute

// syncRetryDelay is how long a sync waits that could not begin.
const syncRetryDelay = time.Second

// armFlush starts the clock of flush.ms for records that are visible and not synced.
func (l *diskLog) armFlush(s *settings) {
	delay, ok := s.flushDelay()
	if !ok {
		return
	}
	l.arm(&l.upkeep.flush, monotonic().Add(delay))
}

// rearmFlush restarts the clock of flush.ms, or stops it.
func (l *diskLog) rearmFlush(s *settings) {
	l.upkeep.mu.Lock()
	l.upkeep.flush = time.Time{}
	l.upkeep.mu.Unlock()
	l.armFlush(s)
}

// arm sets one of the deadlines of l.upkeep unless it is set, and reports whether it did.
func (l *diskLog) arm(deadline *time.Time, at time.Time) bool {
	l.upkeep.mu.Lock()
	armed := deadline.IsZero()
	if armed {
		*deadline = at
	}
	l.upkeep.mu.Unlock()
	if armed {
		l.upkeep.task.dueAt(at)
	}
	return armed
}

// take clears a deadline and reports true if it has passed.
func (l *diskLog) take(deadline *time.Time, now time.Time) bool {
	l.upkeep.mu.Lock()
	defer l.upkeep.mu.Unlock()
	if deadline.IsZero() || deadline.After(now) {
		return false
	}
	*deadline = time.Time{}
	return true
}

// scheduleUpkeep sets the deadlines that follow from what is in the log and from its configuration.
func (l *diskLog) scheduleUpkeep() {
	now := monotonic()
	if l.store.Size() > 0 && l.front.settings.Load().retains() {
		l.arm(&l.upkeep.retention, l.maintainer.periodic(now, l.maintainer.options.RetentionInterval))
	}
	l.armErasure(now)
	if l.upkeep.producers.Load() {
		l.arm(&l.upkeep.expiry, l.maintainer.periodic(now, l.maintainer.options.ProducerExpiryInterval))
	}
	if delay, ok := l.store.MaintenanceDelay(l.front.now()); ok {
		l.upkeep.task.dueAt(l.notBeforeRetry(now.Add(delay)))
	}
}

// noteAppend makes sure that a log with records is looked after.
func (l *diskLog) noteAppend(b batch.Batch) {
	news := false
	if b.ProducerID() >= 0 && !l.upkeep.producers.Load() {
		l.upkeep.producers.Store(true)
		news = true
	}
	if !l.upkeep.scheduled.Swap(true) || news {
		l.scheduleUpkeep()
	}
}

// notBeforeRetry moves a deadline behind the pause that follows a failure.
func (l *diskLog) notBeforeRetry(at time.Time) time.Time {
	l.upkeep.mu.Lock()
	defer l.upkeep.mu.Unlock()
	if at.Before(l.upkeep.retry) {
		return l.upkeep.retry
	}
	return at
}

// maintain does what is due. The maintainer calls it with the time of day, which decides what is old; it returns when the
// log wants to be called again, on the monotonic clock.
func (l *diskLog) maintain(now time.Time) (next time.Time) {
	at := monotonic()
	if l.take(&l.upkeep.flush, at) && l.syncer.durable.Load() < l.store.LogEnd() {
		l.syncer.kick()
	}
	if l.take(&l.upkeep.settle, at) {
		l.settleIdle(at)
	}
	if l.take(&l.upkeep.retention, at) && l.front.compacting.TryLock() {
		l.retain(now)
		l.front.compacting.Unlock()
	}
	if l.take(&l.upkeep.erasure, at) {
		l.startErasure()
	}
	if l.take(&l.upkeep.expiry, at) {
		l.upkeep.producers.Store(false) // first: an append that the look misses sets it again
		l.store.RemoveExpiredProducers(now, l.maintainer.producerExpiry())
		if len(l.store.ActiveProducers()) > 0 {
			l.upkeep.producers.Store(true)
		}
	}
	err := l.maintainFiles(now)
	l.reportUpkeep(deletingFiles, err)
	if err != nil {
		l.pauseUpkeep(at)
	}
	// Last, and before the deadlines are set: an append that this look misses sets them itself. One that came during the look
	// may have found them set and relied on those that were taken since.
	l.upkeep.scheduled.Store(false)
	l.scheduleUpkeep()
	return l.nextUpkeep()
}

// armSettle schedules a look at the log, spread out so that not all logs are due at once.
func (l *diskLog) armSettle(now time.Time) {
	l.arm(&l.upkeep.settle, now.Add(settleDelay+rand.N(settleDelay)))
}

// settleIdle syncs the log if it took no records since the last time.
func (l *diskLog) settleIdle(now time.Time) {
	end := l.store.LogEnd()
	if end == l.upkeep.settleEnd {
		l.syncer.kick()
		return
	}
	l.upkeep.settleEnd = end
	l.armSettle(now)
}

// Hold returns what retention by age and compaction have to keep for now, as [Options].Holds says.
func (l *Log) Hold() kafkalog.Hold {
	if l.holds == nil {
		return kafkalog.Hold{}
	}
	return l.holds(l.id, l.index)
}

// retain deletes old segments.
func (l *diskLog) retain(now time.Time) {
	before := l.store.LogStart()
	l.reportUpkeep(Retaining, l.store.TickHolding(now, l.hw.Load(), l.front.Hold()))
	if l.store.LogStart() != before {
		l.front.moved()
	}
}

func (l *diskLog) pauseUpkeep(now time.Time) {
	l.upkeep.mu.Lock()
	defer l.upkeep.mu.Unlock()
	l.upkeep.retry = now.Add(retryDelay)
}

// The kinds of maintenance, as [MaintenanceFailed].Doing names them.
const (
	Retaining     = "retention"
	deletingFiles = "delete old files"
	rolling       = "roll for compaction"
	erasing       = "erase deleted records"
)

// endUpkeep reports that nothing fails any more, since a closed log will have no next attempt.
func (l *Log) endUpkeep() {
	for _, doing := range [...]string{Retaining, deletingFiles, rolling, erasing} {
		l.events.Maintained(l.topic, l.index, doing)
	}
}

// reportUpkeep takes nil for a success.
func (l *diskLog) reportUpkeep(doing string, err error) {
	if err == nil {
		l.front.events.Maintained(l.front.topic, l.front.index, doing)
		return
	}
	l.front.events.MaintenanceFailed(MaintenanceFailed{Topic: l.front.topic, Partition: l.front.index, Doing: doing, Err: err})
}

// nextUpkeep is the earliest deadline, or the zero time.
func (l *diskLog) nextUpkeep() time.Time {
	l.upkeep.mu.Lock()
	defer l.upkeep.mu.Unlock()
	var next time.Time
	for _, at := range [...]time.Time{l.upkeep.flush, l.upkeep.retention, l.upkeep.erasure, l.upkeep.expiry, l.upkeep.settle} {
		if !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	return next
}
