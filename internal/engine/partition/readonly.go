package partition

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/kafkalog"
)

var errNoMirror = fmt.Errorf("%w: a read-only log cannot be mirrored", ErrInvalidArgument)

// ReadOnly is embedded by a [Backend] whose Append refuses every batch. It has the methods for transactions, compaction,
// scheduled delivery and mirrors.
type ReadOnly struct{}

// StartVerification returns no guard, since the append is refused.
func (ReadOnly) StartVerification(batch.Header, bool, time.Duration) (Guard, error) { return 0, nil }

// AdvanceDeliveryWatermark holds no record back.
func (ReadOnly) AdvanceDeliveryWatermark(time.Time) (kafkalog.DeliveryAdvance, error) {
	return kafkalog.DeliveryAdvance{Watermark: math.MaxInt64}, nil
}

// Cleanable finds nothing.
func (ReadOnly) Cleanable(time.Time) (kafkalog.Cleanable, error) { return kafkalog.Cleanable{}, nil }

// Compact changes nothing.
func (ReadOnly) Compact(context.Context, kafkalog.CompactionOptions) (kafkalog.CompactionResult, error) {
	return kafkalog.CompactionResult{}, nil
}

// Dense is false.
func (ReadOnly) Dense(int64) bool { return false }

// StartMirrorAt fails with [ErrInvalidArgument].
func (ReadOnly) StartMirrorAt(int64, []batch.Batch) error { return errNoMirror }

// AppendMirrored fails with [ErrInvalidArgument].
func (ReadOnly) AppendMirrored(context.Context, []batch.Batch) (Future, error) {
	return nil, errNoMirror
}

// LastBatch fails with [ErrInvalidArgument].
func (ReadOnly) LastBatch(context.Context, int64) (batch.Batch, error) { return nil, errNoMirror }
