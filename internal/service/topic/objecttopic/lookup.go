package objecttopic

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

var noOffset = partition.ListedOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}

func (b *tabletBackend) ListOffset(ctx context.Context, ts int64) (partition.ListedOffset, error) {
	found := noOffset
	switch ts {
	case partition.LatestTiered, partition.EarliestPendingUpload:
		return found, nil
	case partition.Earliest, partition.EarliestLocal:
		found.Offset = b.tablet.LogStart()
		for _, e := range b.stream().Epochs {
			if e.Start <= found.Offset {
				found.LeaderEpoch = int32(e.Epoch)
			}
		}
		return found, nil
	}
	for {
		found, err := b.find(ctx, ts)
		if !errors.Is(err, logtablet.ErrOffsetOutOfRange) || ctx.Err() != nil { // otherwise a trim overtook the search
			return found, b.translate("look up a timestamp", err)
		}
	}
}

func (b *tabletBackend) find(ctx context.Context, ts int64) (partition.ListedOffset, error) {
	start, end := b.tablet.LogStart(), b.tablet.HighWatermark()
	newest := ts == partition.MaxTimestamp
	if newest {
		var err error
		if ts, err = b.ceilingBefore(ctx, end); err != nil {
			return noOffset, err
		}
	}
	low, err := b.searchCeiling(ctx, start, end, ts)
	if err != nil {
		return noOffset, err
	}
	// The record is in the batch at low, unless the ceiling comes from a record that was deleted or compacted.
	found, err := b.scan(ctx, low, end, ts)
	if err == nil && newest && found.Timestamp < ts && low > start {
		found, err = b.scan(ctx, start, end, ts)
	}
	if err != nil || (!newest && found.Timestamp < ts) {
		return noOffset, err
	}
	return found, nil
}

// scan returns the first record of [from, to) with a timestamp of at least ts, or else the first of those with the largest.
func (b *tabletBackend) scan(ctx context.Context, from, to, ts int64) (partition.ListedOffset, error) {
	found := noOffset
	for from < to && found.Timestamp < ts {
		stored, ceiling, err := b.probe(ctx, from)
		if err != nil {
			return noOffset, err
		}
		h := stored.Header()
		if b.readOnly() { // every change has that time
			return partition.ListedOffset{Offset: from, Timestamp: ceiling, LeaderEpoch: h.LeaderEpoch}, nil
		}
		records, err := b.kafkaBatch(ctx, nil, stored)
		if err == nil && records != nil && records.MaxTimestamp() > found.Timestamp {
			err = records.Scan(batch.Limits{}, func(r batch.RecordInfo) bool {
				if r.Offset >= from && r.Timestamp > found.Timestamp {
					found = partition.ListedOffset{Offset: r.Offset, Timestamp: r.Timestamp, LeaderEpoch: records.LeaderEpoch()}
				}
				return found.Timestamp < ts
			})
		}
		if err != nil {
			return noOffset, err
		}
		from = h.End()
	}
	return found, nil
}

// searchCeiling returns the first of the durable offsets [low, high) whose batch has a ceiling of at least ts, or high.
func (b *tabletBackend) searchCeiling(ctx context.Context, low, high, ts int64) (int64, error) {
	for end := high; low < high; {
		stored, ceiling, err := b.probe(ctx, low+(high-low)/2)
		switch {
		case err != nil:
			return 0, err
		case ceiling >= ts:
			high = stored.Header().BaseOffset
		default:
			low = min(stored.Header().End(), end)
		}
	}
	return low, nil
}

// probe reads the batch that holds a durable offset.
func (b *tabletBackend) probe(ctx context.Context, offset int64) (stored arrowbatch.Batch, ceiling int64, err error) {
	if err := ctx.Err(); err != nil {
		return nil, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	read, err := b.tablet.Read(ctx, logtablet.ReadRequest{From: offset, To: offset + 1, MaxBytes: 1})
	if err != nil {
		return nil, 0, err
	}
	ceiling, err = b.format.ceiling(read.Batches[0])
	return read.Batches[0], ceiling, err
}

// ceilingBefore returns the ceiling of the batch that ends at a durable offset, or 0 if the log has none.
func (b *tabletBackend) ceilingBefore(ctx context.Context, end int64) (int64, error) {
	_, ceiling, err := b.probe(ctx, end-1)
	if errors.Is(err, logtablet.ErrOffsetOutOfRange) {
		return 0, nil
	}
	return ceiling, err
}
