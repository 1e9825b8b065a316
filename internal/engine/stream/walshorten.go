package stream

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// shortenWAL lets the trimmer delete a long log in a few requests before the engine closes. The next engine would need one for each
// object, see [deleteInOrder], and may not run for long enough. What is not deleted in time is left to that one.
func (e *Engine) shortenWAL(ctx context.Context) error {
	const fewObjects, deleteTimeout = 6, time.Second
	if e.trimmer.Objects() <= fewObjects {
		return nil
	}
	e.wal.Seal()
	if err := e.uploader.force(ctx); err != nil {
		return err
	}
	before := e.trimmer.Objects()
	e.trimmer.PersistNow()
	return awaitTrimmer(ctx, deleteTimeout, func() bool { return e.trimmer.Objects() < max(before, fewObjects) && !e.trimmer.IsDeleting() })
}

// awaitTrimmer returns when the trimmer's deletes have met a condition, or a timeout has passed. The error is that of ctx.
func awaitTrimmer(ctx context.Context, timeout time.Duration, isMet func() bool) error {
	const poll = 5 * time.Millisecond
	for deadline := time.Now().Add(timeout); !isMet() && time.Now().Before(deadline); {
		if err := backoff.Sleep(ctx, poll); err != nil {
			return err
		}
	}
	return nil
}
