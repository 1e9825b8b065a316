package objecttopic

import (
	"context"
	"errors"
	"fmt"
	"sort"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/engine/stream"
	streamformat "github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
)

// maxLocatedAborts is about how many aborted transactions one [Located] lists.
const maxLocatedAborts = 256

var errOnlyLeader = errors.New("only the leader can read these records")

// Located is what a leader would return for a read, with the records' location in place of their bytes.
type Located struct {
	stream.Location
	// Aborted has the aborted transactions up to End, if the isolation is ReadCommitted.
	Aborted []partition.AbortedTxn
}

// Locate is [partition.Log.Read] for another node, which gets the records from the store. It stops at the offset to at the latest.
// It fails where that read would fail or return nothing, and for records that compaction may replace.
func (h *Host) Locate(id meta.TopicID, index int32, from, to int64, iso partition.Isolation, maxBytes int) (Located, error) {
	log, err := h.Find(id, index)
	if err != nil {
		return Located{}, err
	}
	h.mu.Lock()
	b := h.logs[partitionID{id, index}]
	h.mu.Unlock()
	if b == nil || b.log != log || b.readOnly() {
		return Located{}, errOnlyLeader
	}
	bounds, err := log.Read(h.noWait, from, iso, 0, false)
	if err != nil {
		return Located{}, err
	}
	limit := bounds.Offsets.HighWatermark
	if iso == partition.ReadCommitted {
		limit = bounds.Offsets.LastStable
	}
	to = min(to, limit-bounds.NotDue)
	// A trim or a compaction forgets the aborts of the records that it removes, so both are checked after the aborts are taken.
	aborts := b.tablet.Aborted()
	if from < b.tablet.LogStart() || from < b.tablet.Compaction().CleanBelow || log.Config().CleanupPolicy.Compacts() {
		return Located{}, errOnlyLeader
	}
	first := sort.Search(len(aborts), func(i int) bool { return aborts[i].LastOffset >= from })
	if last := first + maxLocatedAborts; iso == partition.ReadCommitted && last < len(aborts) {
		to = min(to, aborts[last].LastOffset)
	}
	var found Located
	found.Location, err = b.tablet.Locate(from, to, maxBytes)
	if err != nil {
		return Located{}, err
	}
	if iso == partition.ReadCommitted {
		for _, txn := range aborts.InRange(from, found.End) {
			found.Aborted = append(found.Aborted, partition.AbortedTxn{ProducerID: txn.ProducerID, FirstOffset: txn.FirstOffset})
		}
	}
	return found, nil
}

// KafkaBatches verifies the stored records of an object topic that hold [from, to), and returns a copy of about maxBytes of them,
// as the leader would send them.
func KafkaBatches(ctx context.Context, records []streamformat.Record, from, to int64, maxBytes int) ([]byte, error) {
	var stored []arrowbatch.Batch
	size := 0
	for _, r := range records {
		if size >= maxBytes {
			break
		}
		b := arrowbatch.Batch(r.Payload)
		if err := b.Verify(); err != nil {
			return nil, fmt.Errorf("stream %d at offset %d: %w", r.Stream, r.Base, err)
		}
		if h := b.Header(); h.BaseOffset != r.Base || h.Rows != r.Count {
			return nil, fmt.Errorf("stream %d at offset %d: the batch has offsets %d to %d", r.Stream, r.Base, h.BaseOffset, h.End())
		}
		stored = append(stored, b)
		size += len(b)
	}
	converter := tabletBackend{format: recordFormat{}}
	out, err := converter.convertAll(ctx, readRange{from: from, to: to, maxBytes: maxBytes}, stored)
	return out.batches, err
}
