package partition

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// MoveState says how far the move of a disk log to object storage has come.
type MoveState int8

// The states of a move.
const (
	NotMoving   MoveState = iota
	MoveCopying           // the log is not compacted, so the copy misses no tombstone or marker
	MoveFenced            // nor does it take appends and trims, which fail with [ErrNotLeader]; also once the move is complete
)

var errMoveFenced = fmt.Errorf("%w: the topic is being moved to object storage", ErrNotLeader)

func (l *Log) moveState() MoveState {
	if l.move == nil {
		return NotMoving
	}
	return l.move()
}

func (l *Log) moveRefusal() error {
	if l.moveState() == MoveFenced {
		return errMoveFenced
	}
	return nil
}

// ReadBatches returns copies of the batches from the one that holds offset from up to offset to: at least one, and otherwise
// about maxBytes. Unlike [Log.Read] it does not stop at the high watermark or at records that are not due. It verifies the
// checksums, and may wait for the tier. It returns the errors of [Log.Read].
func (l *Log) ReadBatches(ctx context.Context, from, to int64, maxBytes int) (batches []batch.Batch, err error) {
	records, _, err := l.readForConsumer(ctx, from, to, ReadUncommitted, maxBytes)
	if err != nil {
		return nil, err
	}
	defer records.Release()
	data, err := records.AppendTo(nil)
	if err != nil {
		return nil, err
	}
	for len(data) > 0 {
		b, rest, err := batch.Next(data)
		if err == nil {
			err = b.VerifyCRC()
		}
		if err != nil {
			return nil, l.storageError("read", fmt.Errorf("a batch from offset %d on: %w", from, err), false)
		}
		batches = append(batches, b)
		data = rest
	}
	if len(batches) == 0 {
		return nil, l.storageError("read", fmt.Errorf("no batch lies between offsets %d and %d", from, to), false)
	}
	return batches, nil
}

// SegmentAge is [kafkalog.Log.SegmentAge] for a disk log: retention keeps the records up to end for at most retention.ms after
// newestMs. For a segment that only the tier has, that is its largest timestamp. It returns the errors of [Log.ReadBatches].
func (l *Log) SegmentAge(ctx context.Context, offset int64) (end, newestMs int64, err error) {
	end, newestMs, err = l.disk.files().SegmentAge(offset)
	if err != nil {
		return 0, 0, l.readError(offset, err)
	}
	if l.disk.tiered(offset) { // asked last, since the segment may just have left the disk
		if end, newestMs, err = l.disk.tier.SegmentAge(ctx, l, offset); err != nil {
			return 0, 0, l.disk.tierError(ctx, offset, err)
		}
	}
	return end, newestMs, nil
}

// Fenced returns the positions and the producers of a disk log that is [MoveFenced], after the last append that was admitted.
// The start and the end do not change for a client until the fence is lifted. It is false in any other state.
func (l *Log) Fenced() (Offsets, []kafkalog.RecoveredProducer, bool) {
	l.appending.Lock()
	defer l.appending.Unlock()
	if l.moveState() != MoveFenced {
		return Offsets{}, nil, false
	}
	return l.Offsets(), l.disk.files().RecoveredProducers(), true
}
