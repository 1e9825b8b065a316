package wal

import (
	"math"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/journalhint"
)

// lastInterval is the least time between the last two windows that an epoch can have.
const lastInterval = 80 * time.Millisecond

// leastInterval spreads an epoch's 120 billion windows over at least 30 years, whatever the settings. It grows with the eighth power of
// the share that is used. So it is below 0.2 ms for the first 56 billion, which take four months at 5,000 a second.
func leastInterval(window int64) time.Duration {
	used := float64(max(window-OrderedFrom, 0)) / (math.MaxInt64 - OrderedFrom)
	used *= used
	used *= used
	return time.Duration(float64(lastInterval) * used * used)
}

// interval is the least time between the last group and the open one. A journal takes a small group with one write, so nothing is saved
// by making that wait. While a group is in flight, the next one still gathers what comes.
func (q *walQueue) interval() time.Duration {
	interval := q.limits.BatchInterval
	switch {
	case q.skipsInterval() && len(q.sealed) == 0 && (q.open.blocked || q.open.Size < journalhint.MaxObjectBytes):
		interval = 0
	case q.open.blocked:
		interval = min(interval, q.limits.BlockedInterval)
	}
	return max(interval, leastInterval(q.next))
}

func (q *walQueue) skipsInterval() bool {
	return q.limits.JournalSkipsInterval && q.journal.IsJournaled.Load()
}

// IsJournaled reports whether the store appends the log's small objects to a journal. It takes no lock.
func (w *Writer) IsJournaled() bool { return w.journal.IsJournaled.Load() }
