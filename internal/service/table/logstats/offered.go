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
	if b.Header().SchemaID != newest.ID {
		return
	}
	rows, err := plain.View(newest.Schema)
	if err != nil { // the background work meets it again
		return
	}
	c.OfferChecked(bucket, b, arrowbatch.Checked{Unpacked: rows}, newest)
}

// OfferChecked is [Cache.Offer] for a batch whose packed columns were not decoded. Their bounds may be wider than their values.
func (c *Cache) OfferChecked(bucket meta.BucketID, b arrowbatch.Batch, checked arrowbatch.Checked, newest arrowcast.Version) {
	h, fields := b.Header(), zoneFields(newest)
	zones := int((h.End()-1)/ZoneRows - h.BaseOffset/ZoneRows + 1)
	limit := min(maxOfferedBytes, c.o.MemoryBytes/2)
	if h.SchemaID != newest.ID || int64(zones*len(fields))*summaryBytes > limit {
		return
	}
	summaries := make([]filter.Summary, zones*len(fields))
	for i, f := range fields {
		summarize := func(s *filter.Summary, from, to int) { s.AddRange(checked.Unpacked, f.path, from, to) }
		if i < len(checked.Outlines) && checked.Outlines[i] != nil { // the columns are the first fields
			summarize = fromOutline(checked.Outlines[i], f.path)
		}
		next := h.BaseOffset
		for zone := range zones {
			end := min(zoneEnd(next), h.End())
			summarize(&summaries[zone*len(fields)+i], int(next-h.BaseOffset), int(end-h.BaseOffset))
			next = end
		}
	}
	c.offered.add(offeredBatch{bucket, [arrowbatch.HeaderSize]byte(b), summaries}, limit)
}

// fromOutline returns a function that sets a summary to that of the rows [from, to) of a packed column.
func fromOutline(o *arrowbatch.Outline, path []string) func(s *filter.Summary, from, to int) {
	// Most zones need the dictionary from about its start, and as far as the one before or further.
	var known filter.Summary
	knownFirst, knownEnd := 0, 0
	return func(s *filter.Summary, from, to int) {
		first, end, hasNulls := o.Range(from, to)
		const slack = 8 // the share of needless witnesses that is not worth starting again for
		if needless := max(first-knownFirst, 0) + max(knownEnd-end, 0); needless*slack >= end-first || !o.HasDictionary {
			known, knownFirst, knownEnd = filter.Summary{}, first, first
		}
		known.AddRange(o.Witnesses, path, min(first, knownFirst), knownFirst)
		known.AddRange(o.Witnesses, path, knownEnd, max(end, knownEnd))
		knownFirst, knownEnd = min(first, knownFirst), max(end, knownEnd)
		*s = known
		if hasNulls {
			s.AddNull()
		}
	}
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
