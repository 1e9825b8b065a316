package batch

import (
	"errors"
	"fmt"
)

// rebuildBatch re-encodes the records with offsets 0, 1, 2 ... and the target codec, and checks the result against the
// size limits. The batch was inspected: its records are known to decode within the limits. The builder compresses as it
// goes and the loop stops at the size limit, so that a small batch with large content takes no more memory than a large
// batch.
func rebuildBatch(b Batch, h *Header, rules *Rules) (Result, error) {
	o := h.BuilderOptions()
	if rules.Recompress {
		o.Codec, o.Level = rules.TargetCodec, rules.TargetLevel
	}
	builder := NewBuilder(o)
	builder.copyRecords(b, rules.limits(), rules.MaxMessageBytes, func(index, _ int32) (int64, bool) {
		return o.BaseOffset + int64(index), true
	})
	rebuilt, err := builder.Build()
	if refused, ok := errors.AsType[*ValidationError](err); ok {
		return Result{}, refused
	}
	if err != nil {
		return Result{}, refuse(InvalidRecord, fmt.Errorf("the batch cannot be rebuilt: %w", err))
	}
	if rules.MaxMessageBytes > 0 && len(rebuilt) > rules.MaxMessageBytes {
		return Result{}, refuse(TooLarge, sizeError(len(rebuilt), int64(rules.MaxMessageBytes)))
	}
	if err := checkSegment(rebuilt, rules); err != nil {
		return Result{}, err
	}
	return Result{Batch: rebuilt, Rebuilt: true}, nil
}
