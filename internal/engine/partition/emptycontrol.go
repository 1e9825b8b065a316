package partition

import (
	"context"

	"github.com/tidemark-io/tidemark/batch"
)

// Compaction by Kafka or by an earlier release may have left control batches without a record, at which some clients stop.
// Consumers get a placeholder of the same size instead, so such logs are readable without being rewritten.

// maxRewrittenBytes bounds a read that is copied into memory for that.
const maxRewrittenBytes = 4 << 20

// readForConsumer is [Backend].Read without empty control batches.
func (l *Log) readForConsumer(ctx context.Context, from, to int64, iso Isolation, maxBytes int) (Records, []AbortedTxn, error) {
	records, aborted, err := l.backend.Read(ctx, from, to, iso, maxBytes)
	if err != nil || !l.OnDisk() || !records.hasEmptyControlBatch() {
		return records, aborted, err
	}
	if maxBytes > maxRewrittenBytes && records.Len() > maxRewrittenBytes {
		records.Release()
		records, aborted, err = l.readForConsumer(ctx, from, to, iso, maxRewrittenBytes)
		records.partial = err == nil
		return records, aborted, err
	}
	defer records.Release()
	batches, err := records.AppendTo(nil)
	if err != nil {
		return Records{}, nil, l.storageError("read", err, false)
	}
	for _, b := range emptyControlBatches(batches) {
		copy(b, batch.Placeholder(b.Header()))
	}
	return Records{memory: &memoryRecords{batches: batches}, partial: records.partial}, aborted, nil
}

// hasEmptyControlBatch is false for records that cannot be read: sending them reports that.
func (r Records) hasEmptyControlBatch() bool {
	if r.memory != nil {
		return len(emptyControlBatches(r.memory.batches)) > 0
	}
	found, _ := r.regions.HasEmptyControlBatch()
	return found
}

// emptyControlBatches returns slices of batches. A corrupt batch is left out, so that it gets no new checksum.
func emptyControlBatches(batches []byte) (found []batch.Batch) {
	for len(batches) > 0 {
		b, rest, err := batch.Next(batches)
		if err != nil {
			break
		}
		if len(b) == batch.HeaderSize && b.Header().IsEmptyControl() && b.VerifyCRC() == nil {
			found = append(found, b)
		}
		batches = rest
	}
	return found
}
