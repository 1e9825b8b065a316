// Package journalhint tells an object store which puts come from the only writer of a WAL, so that a store in a directory can append
// them to a journal instead of making a file for each. The hint travels in the context, through the wrappers of a store, and any
// store may ignore it.
package journalhint

import (
	"context"
	"sync/atomic"
)

// MaxObjectBytes is the size of the largest object that goes to a journal.
const MaxObjectBytes = 256 << 10

// Writer stands for the writer of one WAL. It must not be copied.
type Writer struct {
	// MayBegin reports whether every process that may use the store can read a journal. It must not block.
	MayBegin func() bool
	// IsJournaled is set by the store while it takes this writer's small objects into a journal.
	IsJournaled atomic.Bool
}

type writerKey struct{}

// With marks the puts that use the returned context as a writer's own. Their keys must all be in one folder.
func With(ctx context.Context, w *Writer) context.Context {
	return context.WithValue(ctx, writerKey{}, w)
}

// Of returns the writer that [With] was given, or nil.
func Of(ctx context.Context) *Writer {
	w, _ := ctx.Value(writerKey{}).(*Writer)
	return w
}
