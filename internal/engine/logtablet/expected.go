package logtablet

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// OffsetError refuses a batch that would not get the expected offset. It matches [ErrUnexpectedOffset]. Until [Tablet.Confirm] has
// succeeded, its reason may be rows that a crash loses.
type OffsetError struct{ Expected, End int64 }

func (e *OffsetError) Error() string {
	return fmt.Sprintf("%v: the log ends at %d, not at %d", ErrUnexpectedOffset, e.End, e.Expected)
}

// Is matches [ErrUnexpectedOffset].
func (e *OffsetError) Is(target error) bool { return target == ErrUnexpectedOffset }

// Expectation says which offsets the batches of an append must get. The zero value accepts any.
type Expectation struct {
	// First, unless nil, is the offset of the first batch. The others are expected right after it.
	First *int64
	// ChecksRetries also expects the original of a retry there. Otherwise only new batches are checked.
	ChecksRetries bool
}

func (e Expectation) check(batches []arrowbatch.Batch, outcomes []Appended) error {
	if e.First == nil {
		return nil
	}
	expected := *e.First
	for i, outcome := range outcomes {
		switch {
		case outcome.First == expected:
		case !outcome.Duplicate:
			return &OffsetError{Expected: expected, End: outcome.First}
		case e.ChecksRetries:
			return fmt.Errorf("%w: the batch for offset %d has the writer and sequence number of the one at %d",
				ErrOutOfOrderSequence, expected, outcome.First)
		}
		expected += int64(batches[i].Header().Rows)
	}
	return nil
}

// Confirm returns nil once a refusal also holds for every later leader. Unless a durable row has the expected offset, it waits for a write
// to the WAL. That makes the rows in flight durable, and proves that no other leader had extended the log.
func (t *Tablet) Confirm(ctx context.Context, refusal *OffsetError) error {
	if refusal.Expected < t.HighWatermark() {
		return nil
	}
	pending := t.barrier()
	t.Expedite()
	return pending.Wait(ctx)
}
