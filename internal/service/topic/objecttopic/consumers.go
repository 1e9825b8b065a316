package objecttopic

import (
	"sync/atomic"
	"time"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func (b *tabletBackend) stamp(at *atomic.Int64) {
	if b.readOnly() {
		at.Store(time.Now().UnixNano())
	}
}

// LastConsumed returns when a Kafka client last asked this node for the changelog of a bucket, and when one last read changes.
// A consumer at the end asks with every fetch, and reads nothing. For never, the time is in 1970.
func (h *Host) LastConsumed(bucket meta.BucketID) (asked, read time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.logs {
		if l.bucket == bucket {
			return time.Unix(0, max(l.askedAt.Load(), l.readAt.Load())), time.Unix(0, l.readAt.Load())
		}
	}
	return time.Unix(0, 0), time.Unix(0, 0)
}
