package kvtablet

import (
	"context"
	"errors"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/budget"
)

const (
	rowCopies   = 3 // as stored, as Arrow arrays, and encoded or concatenated
	limitGrowth = 4
)

// Workspace bounds the memory of calls that learn the size of their rows only by reading them.
type Workspace struct {
	memory *budget.Budget
	exempt int
}

// NewWorkspace returns a workspace with a budget of bytes. Calls with at most exempt bytes of rows take none and never wait.
func NewWorkspace(memory *budget.Budget, exempt int) *Workspace { return &Workspace{memory, exempt} }

// Run reserves memory for estimate bytes of rows and calls attempt with that limit. After [ErrResultTooLarge] it starts
// over with a higher one, up to [MaxResultBytes]: calls that grew their reservations instead could deadlock. A call that
// needs more than the workspace runs alone. Unless Run fails, call release once when the rows are no longer needed.
func (w *Workspace) Run(ctx context.Context, estimate int, attempt func(limit int) error) (release func(), err error) {
	for limit := max(estimate, w.exempt); ; limit *= limitGrowth {
		release = func() {}
		limit = min(limit, MaxResultBytes)
		if limit > w.exempt {
			share := w.memory.Share(rowCopies * int64(limit))
			if err := w.memory.Acquire(ctx, share); err != nil {
				return nil, err
			}
			release = func() { w.memory.Release(share) }
			if share == w.memory.Capacity() {
				limit = MaxResultBytes
			}
		}
		if err := releaseOnFailure(release, func() error { return attempt(limit) }); err == nil {
			return release, nil
		} else if !errors.Is(err, ErrResultTooLarge) || limit == MaxResultBytes {
			return nil, err
		}
	}
}

// releaseOnFailure also covers a panic, which the Flight server survives.
func releaseOnFailure(release func(), f func() error) error {
	succeeded := false
	defer func() {
		if !succeeded {
			release()
		}
	}()
	err := f()
	succeeded = err == nil
	return err
}

// BatchBytes returns the size of a batch's buffers.
func BatchBytes(rows arrow.RecordBatch) (n int) {
	for _, column := range rows.Columns() {
		n += int(column.Data().SizeInBytes())
	}
	return n
}
