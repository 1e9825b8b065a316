package partition

import (
	"github.com/tidemark-io/tidemark/internal/base/invariant"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// checkWatermarkLocked runs after the high watermark has risen.
func (r *Replica) checkWatermarkLocked() {
	l := r.log
	watermark := l.hw.Load()
	invariant.Check(watermark <= r.local, "%s: the high watermark %d is at most the durable end %d", l, watermark, r.local)
	invariant.Check(watermark <= l.store.LogEnd(), "%s: the high watermark %d is within the log", l, watermark)
	invariant.Check(r.tracker != nil || len(r.commits) == 0, "%s: no append waits on a follower", l)
}

// epochsCheck returns a check for the end of a follower's append, which is about to begin.
func (r *Replica) epochsCheck(items []kafkalog.GroupItem) func() {
	l := r.log
	last := l.store.LogEnd() - 1
	before, wasKnown := l.store.EpochForOffset(last)
	return func() {
		after, isKnown := l.store.EpochForOffset(last)
		isTrimmed := last < l.store.LogStart()
		continues := items[0].Batch.LeaderEpoch() >= before // a peer could send a lower epoch
		invariant.Check(!wasKnown || isTrimmed || !continues || (isKnown && after == before),
			"%s: offset %d keeps its leader epoch %d through an append, and does not get %d", l, last, before, after)
	}
}

// checkCut runs after a follower's log was truncated or reset.
func (r *Replica) checkCut() {
	l := r.log
	end := l.store.LogEnd()
	invariant.Check(!r.leads.Load(), "%s: a leader does not truncate", l)
	invariant.Check(l.hw.Load() <= end, "%s: the high watermark is at most the new end %d", l, end)
	invariant.Check(l.files().CompleteFrom() <= end, "%s: nothing is missing above the new end %d", l, end)
}

// checkCompaction runs after a pass.
func (l *diskLog) checkCompaction(done kafkalog.CompactionResult, limit int64) {
	invariant.Check(!done.Installed || done.CleanBelow <= limit,
		"%s: compaction up to %d stays below the last stable offset %d", l, done.CleanBelow, limit)
}
