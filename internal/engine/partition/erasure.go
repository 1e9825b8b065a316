package partition

import (
	"context"
	"time"
)

// A trim removes whole segments. The deleted batches of the segment that holds the log start are erased later, by a rewrite.

const (
	// A rewrite waits in proportion to its size, so that a log which is trimmed all the time is not copied all the time.
	maxErasureDelay   = 20 * time.Minute
	erasureDelayBytes = 1 << 30 // from which the delay is the longest
)

// armErasure schedules an erasure at a retention check, if the first segment may have deleted batches.
func (l *diskLog) armErasure(now time.Time) {
	start := l.store.LogStart()
	if l.files() == nil || l.store.FirstSegmentBase() >= start || l.upkeep.erasureStart.Load() == start {
		return
	}
	share := min(float64(l.store.Size())/erasureDelayBytes, 1)
	if l.upkeep.erasureFailed.Load() { // failures that are far apart would not be listed as one that goes on
		share = 0
	}
	at := l.maintainer.periodic(now.Add(time.Duration(share*float64(maxErasureDelay))), l.maintainer.options.RetentionInterval)
	if l.arm(&l.upkeep.erasure, at) {
		l.upkeep.armedStart.Store(start)
	}
}

// startErasure does nothing if later trims have removed the segment that the erasure was scheduled for. The next one is then scheduled anew.
func (l *diskLog) startErasure() {
	start := l.store.LogStart()
	if l.store.FirstSegmentBase() >= min(l.upkeep.armedStart.Load(), start) {
		return
	}
	l.upkeep.erasureStart.Store(start)
	l.maintainer.inBackground(func(ctx context.Context) {
		if !l.erase(ctx) {
			l.upkeep.erasureStart.Store(0)
		}
		if l.front.unreadable() == nil {
			l.scheduleUpkeep()
		}
	})
}

// erase reports whether it need not be repeated.
func (l *diskLog) erase(ctx context.Context) bool {
	l.front.compacting.Lock()
	defer l.front.compacting.Unlock()
	if l.front.unreadable() != nil || l.Failed() != nil || l.front.moveState() != NotMoving {
		return false
	}
	files := l.files()
	job, err := files.PrepareErasure()
	isStale := false
	if job != nil {
		done, finishErr := l.runJob(ctx, job)
		isStale, err = done.Stale, finishErr
	}
	if err == nil { // without the delay of other deletions; reads that hold a file continue
		due := files.TakeDueDeletions(l.front.now().AddDate(100, 0, 0))
		err = due.Delete()
		files.RestoreDeletions(due, l.front.now())
	}
	l.upkeep.erasureFailed.Store(err != nil)
	if l.front.unreadable() == nil && ctx.Err() == nil {
		l.reportUpkeep(erasing, err)
	}
	return err == nil && !isStale
}
