package tablet

import (
	"context"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowbatch"
)

// OffsetError refuses a batch that would not get the expected offset. It matches [ErrUnexpectedOffset]. Until [Tablet.Confirm] has
// succeeded, its reason may be rows that a crash loses.
type OffsetError struct{ Expected, End int64 }

func (e *OffsetError) Error() string {
	return fmt.Sprintf("%v: the log ends at %d, not at %d", ErrUnexpectedOffset, e.End, e.Expected)
}

// Is matches [ErrUnexpectedOffset].
func (e *OffsetError) Is(target error) bool { return target == ErrUnexpectedOffset }

func checkOffsets(first *int64, batches []arrowbatch.Batch, outcomes []Appended) error {
	if first == nil {
		return nil
	}
	expected := *first
	for i, outcome := range outcomes {
		if !outcome.Duplicate && outcome.First != expected {
			return &OffsetError{Expected: expected, End: outcome.First}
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
