package partition

import (
	"bytes"

	"github.com/tidemark-io/tidemark/batch"
)

// A leader's newest batch is read by each follower and then by each consumer. Finding and reading it in the file takes two system
// calls each time, so a replica keeps a copy of a small one. The copy is never changed or reused, so readers share it.

// newestBytes bounds the copy.
const newestBytes = 2 << 10

// keepNewest replaces the copy with a batch as it was just written. The caller holds the appending lock, under which the copy is also
// dropped when the role or the settings change: only a follower truncates, and only compaction rewrites.
func (r *Replica) keepNewest(b batch.Batch) {
	if r == nil {
		return
	}
	if len(b) > newestBytes || r.log.front.settings.Load().config.CleanupPolicy.Compacts() {
		r.dropNewest()
		return
	}
	kept := batch.Batch(bytes.Clone(b))
	r.newest.Store(&kept)
}

func (r *Replica) dropNewest() {
	if r != nil {
		r.newest.Store(nil)
	}
}

// readNewest returns the copy if it has exactly the offsets from the first up to the second.
func (r *Replica) readNewest(from, to int64) (Records, bool) {
	if r == nil {
		return Records{}, false
	}
	b := r.newest.Load()
	if b == nil || b.BaseOffset() != from || b.NextOffset() != to {
		return Records{}, false
	}
	return Records{memory: &memoryRecords{batches: *b}}, true
}
