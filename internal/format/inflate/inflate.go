// Package inflate bounds the memory of conversions that need a batch's records whole. A compressed batch can expand
// thousands of times, so the budget for requests does not cover it.
package inflate

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/batch"
)

// turn is shared by the process, as the heap is.
var turn = make(chan struct{}, 1)

// Allowance returns how many bytes a batch of this size may decompress to without [Acquire].
func Allowance(size int) int64 { return max(2<<20, 8*int64(size)) }

// Limits returns the limits that stop a reader of b at its allowance, or at most bytes if that is less.
func Limits(b batch.Batch, most int64) batch.Limits {
	n := min(Allowance(len(b)), most)
	return batch.Limits{MaxRecordBytes: n, MaxDecompressedBytes: n}
}

// Exceeded reports whether a reader stopped at its limits.
func Exceeded(err error) bool {
	return err != nil && (errors.As(err, new(*batch.RecordTooLargeError)) || errors.As(err, new(*batch.DecompressedTooLargeError)))
}

// Acquire waits until no other conversion exceeds its allowance. The caller must not wait for I/O before [Release].
func Acquire(ctx context.Context) error {
	select {
	case turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Release admits the next conversion.
func Release() { <-turn }
