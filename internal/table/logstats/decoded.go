package logstats

import (
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/meta"
)

// Bounds of the messages that wait to be summarised. The bytes are also at most half of [Options.MemoryBytes].
const maxDecodedBytes, maxDecodedBatches = 16 << 20, 256

// decoded holds the uncompressed messages of the newest compressed batches. Decompressing them again would cost more than
// their statistics.
type decoded struct {
	mu      sync.Mutex
	batches []decodedBatch // oldest first
	bytes   int64
}

type decodedBatch struct {
	bucket  meta.BucketID
	header  [arrowbatch.HeaderSize]byte
	message arrowbatch.Message
	bytes   int64
}

// Offer lends the uncompressed message of a batch that was appended, which keeps the given bytes in memory. The cache may hold
// it for a minute, so its buffers must never change.
func (c *Cache) Offer(bucket meta.BucketID, b arrowbatch.Batch, plain arrowbatch.Message, bytes int64) {
	limit := min(maxDecodedBytes, c.o.MemoryBytes/2)
	if bytes > limit {
		return
	}
	d := &c.decoded
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.bytes+bytes > limit || len(d.batches) >= maxDecodedBatches {
		d.bytes -= d.batches[0].bytes
		d.batches = slices.Delete(d.batches, 0, 1)
	}
	d.batches = append(d.batches, decodedBatch{bucket, [arrowbatch.HeaderSize]byte(b), plain, bytes})
	d.bytes += bytes
}

// message returns the message of a batch, uncompressed if that was offered. last says that it will not be wanted again.
func (d *decoded) message(bucket meta.BucketID, b arrowbatch.Batch, last bool) (arrowbatch.Message, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range d.batches {
		offered := &d.batches[i]
		if offered.bucket != bucket || offered.header != [arrowbatch.HeaderSize]byte(b) {
			continue
		}
		m := offered.message
		if last {
			d.bytes -= offered.bytes
			d.batches = slices.Delete(d.batches, i, i+1)
		}
		return m, nil
	}
	return b.Message()
}

func (d *decoded) clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.batches, d.bytes = nil, 0
}
