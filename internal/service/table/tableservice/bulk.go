package tableservice

import (
	"time"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
)

const (
	// bulkBytes is the size in memory from which a batch is large. Smaller ones share WAL objects anyway.
	bulkBytes = 64 << 10
	// bulkLinger is how long a large batch waits for the writer's next one.
	bulkLinger = 20 * time.Millisecond
	// bulkPause is how long a writer must have been sending for each wait in vain. One that stops for its acknowledgements now
	// and then therefore loses at most a twentieth of its time, and a short one nothing.
	bulkPause = 20 * bulkLinger
	// bulkSavedPauses is how many waits in vain a steady writer can save up, since it may only have been delayed.
	bulkSavedPauses = 3
)

// bulkDetector decides whether a writer's batch may wait for the next one, so that they share a WAL object. On a directory each
// would otherwise get a synced file of its own.
//
// A batch waits only if the writer has sent one while an earlier one was not durable. A writer that awaits each acknowledgement
// never does that.
type bulkDetector struct {
	// maxLingering is how many batches in a row may wait; 0 is any number.
	maxLingering int

	last        *logtablet.Pending // the writer's newest append
	submittedAt time.Time          // of that append
	resumeAt    time.Time          // no batch waits before it
	isPipelined bool
	lingering   int // batches in a row, up to the newest
}

// arrived decides about a batch that takes so many bytes in memory.
func (d *bulkDetector) arrived(bytes int64, now time.Time) {
	gap := now.Sub(d.submittedAt)
	switch {
	case d.last == nil || gap >= bulkPause:
		d.isPipelined = false
		d.resumeAt = now.Add(bulkPause)
	case !isDurable(d.last):
		d.isPipelined = true
	case d.lingering > 0 && gap >= bulkLinger: // the wait was in vain
		d.isPipelined = false
		if earliest := now.Add(-bulkSavedPauses * bulkPause); d.resumeAt.Before(earliest) {
			d.resumeAt = earliest
		}
		d.resumeAt = d.resumeAt.Add(bulkPause)
	}
	isAtLimit := d.maxLingering > 0 && d.lingering == d.maxLingering
	if !d.isPipelined || isAtLimit || now.Before(d.resumeAt) || bytes < bulkBytes {
		d.lingering = 0
		return
	}
	d.lingering++
}

func isDurable(p *logtablet.Pending) bool {
	select {
	case <-p.Done():
		return true
	default:
		return false
	}
}

// linger returns how long the rows of the newest batch may wait.
func (d *bulkDetector) linger() time.Duration {
	if d.lingering == 0 {
		return 0
	}
	return bulkLinger
}

func (d *bulkDetector) submitted(pending *logtablet.Pending, now time.Time) {
	d.last = pending
	d.submittedAt = now
}
