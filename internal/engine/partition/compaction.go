package partition

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// Cleanable returns what [Log.Compact] would work on. It is zero unless the topic is compacted and the log is healthy. It first
// rolls an active segment that is older than max.compaction.lag.ms. Errors match [ErrStorage].
func (l *Log) Cleanable() (kafkalog.Cleanable, error) {
	if !l.compacts() {
		return kafkalog.Cleanable{}, nil
	}
	return l.backend.Cleanable(l.now())
}

func (l *Log) compacts() bool {
	return l.settings.Load().config.CleanupPolicy.Compacts() && l.unreadable() == nil
}

func (l *diskLog) Cleanable(now time.Time) (kafkalog.Cleanable, error) {
	if !l.compactable() {
		return kafkalog.Cleanable{}, nil
	}
	if err := l.files().RollIfOverdue(now); l.front.unreadable() == nil {
		l.reportUpkeep(rolling, err) // the sealed segments can be compacted all the same
	}
	l.replica.protectCopies()
	c, err := l.files().Cleanable(now, l.compactionLimit())
	return c, l.compactionError(err)
}

// Compact runs one compaction pass below the last stable offset and [Log.Hold], on a leader or a follower. It sets the options' Now and
// LastStable. Appends and reads continue; on disk, retention waits for the pass. Closing the log makes the pass stale. Errors match
// [ErrStorage] and their cause, such as the context's error.
func (l *Log) Compact(ctx context.Context, o kafkalog.CompactionOptions) (kafkalog.CompactionResult, error) {
	if !l.compacts() {
		return kafkalog.CompactionResult{}, nil
	}
	l.compacting.Lock()
	defer l.compacting.Unlock()
	o.Now = l.now()
	return l.backend.Compact(ctx, o)
}

func (l *diskLog) Compact(ctx context.Context, o kafkalog.CompactionOptions) (kafkalog.CompactionResult, error) {
	if !l.compactable() {
		return kafkalog.CompactionResult{}, nil
	}
	defer l.scheduleUpkeep() // the replaced files wait for deletion

	l.retain(l.front.now()) // or one pass after another would keep retention out
	l.replica.protectCopies()
	o.Now, o.LastStable = l.front.now(), l.compactionLimit()
	job, err := l.files().PrepareCompaction(o)
	if job == nil {
		return kafkalog.CompactionResult{}, l.compactionError(err)
	}
	done, err := l.runJob(ctx, job)
	if invariant.Enabled {
		l.checkCompaction(done, o.LastStable)
	}
	return done, l.compactionError(err)
}

// runJob builds and installs rewritten segments. The caller holds the compacting lock.
func (l *diskLog) runJob(ctx context.Context, job *kafkalog.CompactionJob) (kafkalog.CompactionResult, error) {
	defer job.Abort()
	if job.Build(ctx) == nil {
		// After one more round, none is under way that holds bytes of the sealed segments.
		err := l.syncer.kick().wait(ctx)
		if err == nil {
			err = l.voidJournal()
		}
		if err != nil {
			return kafkalog.CompactionResult{}, err
		}
	}
	installed := l.replica.beginInstall(job)
	done, err := l.files().FinishCompaction(job)
	installed()
	if l.store.Failed() != nil {
		l.syncer.kick() // its round reports the failure
	}
	return done, err
}

func (l *diskLog) compactionLimit() int64 {
	return min(l.Offsets().LastStable, l.files().HeldFrom(l.front.Hold()))
}

// compactable is false while the tier has older records: a tombstone must not go before the values that it deletes.
func (l *diskLog) compactable() bool {
	return l.front.compacts() && l.files() != nil && l.Failed() == nil && !l.tiered(l.store.LogStart()) && l.front.moveState() == NotMoving
}

// compactionError drops the error of a log that was closed meanwhile.
func (l *diskLog) compactionError(err error) error {
	if err == nil || l.front.unreadable() != nil {
		return nil
	}
	return l.front.storageError("compact", err, l.store.Failed() != nil)
}
