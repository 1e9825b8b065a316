package objecttopic

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/table/tablet"
	"github.com/tidemark-io/tidemark/partition"
)

var noOffset = partition.ListedOffset{Offset: -1, Timestamp: -1, LeaderEpoch: -1}

// times are the timestamps of a batch.
type times struct {
	ceiling int64             // no record up to the end of the batch is newer
	rows    []arrow.Timestamp // nil if every row has the commit time
}

func (b *backend) ListOffset(ctx context.Context, ts int64) (partition.ListedOffset, error) {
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
		if !errors.Is(err, tablet.ErrOffsetOutOfRange) || ctx.Err() != nil { // otherwise a trim overtook the search
			return found, b.translate("look up a timestamp", err)
		}
	}
}

func (b *backend) find(ctx context.Context, ts int64) (found partition.ListedOffset, err error) {
	newest := ts == partition.MaxTimestamp
	if newest {
		if ts, err = b.lastCeiling(ctx); err != nil {
			return noOffset, err
		}
	}
	start, end := b.tablet.LogStart(), b.tablet.HighWatermark()
	low := start
	for high := end; low < high; {
		h, t, err := b.probe(ctx, low+(high-low)/2)
		switch {
		case err != nil:
			return noOffset, err
		case t.ceiling >= ts:
			high = h.BaseOffset
		default:
			low = h.End()
		}
	}
	// The record is in this batch, unless the ceiling is that of a deleted one. Then low is the log start.
	for found = noOffset; low < end; {
		h, t, err := b.probe(ctx, low)
		if err != nil {
			return noOffset, err
		}
		for ; low < h.End(); low++ {
			record := partition.ListedOffset{Offset: low, Timestamp: h.Timestamp, LeaderEpoch: h.LeaderEpoch}
			if t.rows != nil {
				record.Timestamp = int64(t.rows[low-h.BaseOffset])
			}
			if record.Timestamp >= ts {
				return record, nil
			}
			if newest && record.Timestamp > found.Timestamp {
				found = record
			}
		}
	}
	return found, nil
}

// probe reads the batch that holds a durable offset.
func (b *backend) probe(ctx context.Context, offset int64) (arrowbatch.Header, times, error) {
	if err := ctx.Err(); err != nil {
		return arrowbatch.Header{}, times{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	read, err := b.tablet.Read(ctx, tablet.ReadRequest{From: offset, To: offset + 1, MaxBytes: 1})
	if err != nil {
		return arrowbatch.Header{}, times{}, err
	}
	t, err := b.format.times(read.Batches[0])
	return read.Batches[0].Header(), t, err
}

// lastCeiling returns the ceiling of the newest durable batch, or 0 if the log is empty.
func (b *backend) lastCeiling(ctx context.Context) (int64, error) {
	_, t, err := b.probe(ctx, b.tablet.HighWatermark()-1)
	if errors.Is(err, tablet.ErrOffsetOutOfRange) {
		return 0, nil
	}
	return t.ceiling, err
}
