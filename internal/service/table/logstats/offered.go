package logstats

import (
	"slices"
	"sync"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// Bounds of the summaries that wait for their batches to be durable. The bytes are also at most half of [Options.MemoryBytes].
const maxOfferedBytes, maxOfferedBatches = 4 << 20, 256

// summaryBytes is about the memory of a [filter.Summary] with its bounds.
const summaryBytes = 160

// offered holds summaries of the newest compressed batches. Decompressing those again would cost more than their statistics.
type offered struct {
	mu      sync.Mutex
	batches []offeredBatch // oldest first
	bytes   int64
}

type offeredBatch struct {
	bucket meta.BucketID
	header [arrowbatch.HeaderSize]byte
	// summaries has those of all fields for each zone that the batch has rows of.
	summaries []filter.Summary
}

// Offer summarises a batch that was just appended from its uncompressed message, and keeps no reference to either. newest is the
// table's newest schema; a batch of another is left to the background work, as is one that was stored uncompressed.
func (c *Cache) Offer(bucket meta.BucketID, b arrowbatch.Batch, plain arrowbatch.Message, newest arrowcast.Version) {
	if stored, err := b.Message(); err != nil || stored.Codec == arrowbatch.None {
		return
	}
	h, fields := b.Header(), zoneFields(newest)
	count := ((h.End()-1)/ZoneRows - h.BaseOffset/ZoneRows + 1) * int64(len(fields))
	limit := min(maxOfferedBytes, c.o.MemoryBytes/2)
	if h.SchemaID != newest.ID || count*summaryBytes > limit {
		return
	}
	rows, err := plain.View(newest.Schema)
	if err != nil { // the background work meets it again
		return
	}
	summaries := make([]filter.Summary, count)
	next := h.BaseOffset
	for zone := range slices.Chunk(summaries, len(fields)) {
		end := min(zoneEnd(next), h.End())
		for i, f := range fields {
			zone[i].AddRange(rows, f.path, int(next-h.BaseOffset), int(end-h.BaseOffset))
		}
		next = end
	}
	c.offered.add(offeredBatch{bucket, [arrowbatch.HeaderSize]byte(b), summaries}, limit)
}

func (o *offered) add(b offeredBatch, maxBytes int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.batches = append(o.batches, b)
	o.bytes += int64(len(b.summaries)) * summaryBytes
	for o.bytes > maxBytes || len(o.batches) > maxOfferedBatches {
		o.removeLocked(0)
	}
}

func (o *offered) removeLocked(i int) {
	o.bytes -= int64(len(o.batches[i].summaries)) * summaryBytes
	o.batches = slices.Delete(o.batches, i, i+1)
}

// find returns the summaries of a batch, or nil. last says that they will not be wanted again.
func (o *offered) find(bucket meta.BucketID, b arrowbatch.Batch, last bool) []filter.Summary {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, batch := range o.batches {
		if batch.bucket != bucket || batch.header != [arrowbatch.HeaderSize]byte(b) {
			continue
		}
		if last {
			o.removeLocked(i)
		}
		return batch.summaries
	}
	return nil
}

func (o *offered) clear() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.batches, o.bytes = nil, 0
}
