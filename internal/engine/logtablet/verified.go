package logtablet

import (
	"maps"
	"sync"
	"weak"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// minRememberedBytes is the size from which remembering a batch is cheaper than computing its CRC again.
const minRememberedBytes = 64 << 10

// verified remembers the copies of batches in the stream's caches that have passed their CRC, so that reading two
// columns does not cost a pass over all. A batch that is fetched from the store again is a new copy.
type verified struct {
	mu      sync.Mutex
	copies  map[int64]weak.Pointer[byte] // by base offset
	sweepAt int
}

func (v *verified) check(base int64, b arrowbatch.Batch) error {
	if len(b) >= minRememberedBytes {
		v.mu.Lock()
		known := v.copies[base]
		v.mu.Unlock()
		if known.Value() == &b[0] {
			return nil
		}
	}
	err := b.Verify()
	if err == nil {
		v.add(base, b)
	}
	return err
}

func (v *verified) add(base int64, b arrowbatch.Batch) {
	if len(b) < minRememberedBytes {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.copies == nil {
		v.copies = map[int64]weak.Pointer[byte]{}
	}
	v.copies[base] = weak.Make(&b[0])
	if len(v.copies) > v.sweepAt {
		maps.DeleteFunc(v.copies, func(_ int64, p weak.Pointer[byte]) bool { return p.Value() == nil })
		v.sweepAt = 2 * len(v.copies)
	}
}
