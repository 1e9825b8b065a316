package partition

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// compactor is a [Backend] that is not on disk and can be compacted. Compact is called by one goroutine at a time.
type compactor interface {
	Cleanable(now time.Time) (kafkalog.Cleanable, error)
	Compact(context.Context, kafkalog.CompactionOptions) (kafkalog.CompactionResult, error)
}

// compactor returns the backend if it is one, the topic is compacted and the log is open.
func (l *Log) compactor() (compactor, bool) {
	c, ok := l.backend.(compactor)
	return c, ok && !l.OnDisk() && l.settings.Load().config.CleanupPolicy.Compacts() && l.unreadable() == nil
}

// Cleanable returns what [Log.Compact] would work on. It is zero unless the topic is compacted and the log is healthy. It first
// rolls an active segment that is older than max.compaction.lag.ms. Errors match [ErrStorage].
func (l *Log) Cleanable() (kafkalog.Cleanable, error) {
	if c, ok := l.compactor(); ok {
		return c.Cleanable(l.now())
	}
	if !l.compactable() {
		return kafkalog.Cleanable{}, nil
	}
	if err := l.files().RollIfOverdue(l.now()); err != nil && l.unreadable() == nil {
		l.upkeepFailed("roll for compaction", err) // the sealed segments can be compacted all the same
	}
	l.replica.protectCopies()
	c, err := l.files().Cleanable(l.now(), l.compactionLimit())
	return c, l.compactionError(err)
}

// Compact runs one compaction pass below the last stable offset and [Log.Hold], on a leader or a follower. It sets the options' Now and
// LastStable. Appends and reads continue; on disk, retention waits for the pass. Closing the log makes the pass stale. Errors match
// [ErrStorage] and their cause, such as the context's error.
func (l *Log) Compact(ctx context.Context, o kafkalog.CompactionOptions) (kafkalog.CompactionResult, error) {
	if c, ok := l.compactor(); ok {
		l.compacting.Lock()
		defer l.compacting.Unlock()
		o.Now = l.now()
		return c.Compact(ctx, o)
	}
	if !l.compactable() {
		return kafkalog.CompactionResult{}, nil
	}
	l.compacting.Lock()
	defer l.compacting.Unlock()
	defer l.scheduleUpkeep() // the replaced files wait for deletion

	l.retain(l.now()) // or one pass after another would keep retention out
	l.replica.protectCopies()
	o.Now, o.LastStable = l.now(), l.compactionLimit()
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
func (l *Log) runJob(ctx context.Context, job *kafkalog.CompactionJob) (kafkalog.CompactionResult, error) {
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

func (l *Log) compactionLimit() int64 {
	return min(l.Offsets().LastStable, l.files().HeldFrom(l.Hold()))
}

// compactable is false while the tier has older records: a tombstone must not go before the values that it deletes.
func (l *Log) compactable() bool {
	return l.settings.Load().config.CleanupPolicy.Compacts() && l.files() != nil && l.unreadable() == nil && l.Failed() == nil &&
		!l.tiered(l.store.LogStart()) && l.moveState() == NotMoving
}

// compactionError drops the error of a log that was closed meanwhile.
func (l *Log) compactionError(err error) error {
	if err == nil || l.unreadable() != nil {
		return nil
	}
	return l.storageError("compact", err, l.store.Failed() != nil)
}
