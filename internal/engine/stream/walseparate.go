package stream

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/engine/stream/pace"
)

// With [Options.SeparateWAL], trouble with the WAL's store must cost no record that the engine has in memory. So the engine uploads as
// soon as a write to the WAL is slow or has failed for good, and when it begins to close. No upload waits for the WAL's store.

// UploadAcknowledged returns when the acknowledged records would survive the loss of the WAL's store. Unlike [Engine.Upload], it also
// works while the engine closes, and after its WAL has failed. It does nothing without [Options.SeparateWAL], or if the engine is fenced
// or broken. After a context error the upload continues.
func (e *Engine) UploadAcknowledged(ctx context.Context) error {
	failure := e.Err()
	if !e.options.SeparateWAL || errors.Is(failure, ErrFenced) || errors.Is(failure, ErrEngineFailed) {
		return nil
	}
	if failure != nil {
		_ = e.wal.Flush(ctx) // it waits for the last acknowledgements, and repeats the failure
	}
	if !e.trimmer.HasUncommitted() {
		return nil
	}
	return e.uploader.force(ctx)
}

// UploadSoon begins [Engine.UploadAcknowledged], and does not wait.
func (e *Engine) UploadSoon() {
	if e.options.SeparateWAL {
		e.wakeUploadOnRequest()
	}
}

func (e *Engine) wakeUploadOnRequest() {
	select {
	case e.uploadWanted <- struct{}{}:
	default:
	}
}

// uploadOnRequest serves [Engine.UploadSoon], and a WAL whose store is full, until the engine stops.
func (e *Engine) uploadOnRequest() {
	for {
		select {
		case <-e.uploadWanted:
		case <-e.ctx.Done():
			return
		}
		err := e.UploadAcknowledged(e.ctx) // the uploader reports its failures
		if err == nil && e.wal.Stalled(0) != nil {
			e.advanceWALStart()
		}
	}
}

// advanceWALStart lets the trimmer delete committed objects although the store takes no object with their trim offset, as when it is
// full. The catalog records instead that the log begins after them.
//
// The catalog refuses that once a takeover has begun. So every takeover begins at the new start, and never takes a deleted window for a
// free one.
func (e *Engine) advanceWALStart() {
	start, isLater := e.trimmer.NextStart()
	if !isLater {
		return
	}
	err := pace.Retry(e.ctx, func() error { return e.options.Catalog.OpenWAL(e.ctx, e.node, start) })
	if e.refusal(err) == nil { // otherwise the next slow write tries again
		e.trimmer.StartsAt(start)
	}
}

// explainClose says which store has kept a stopped engine from closing, and what that means for the acknowledged records. stall is the
// WAL store's last error, or nil.
func (e *Engine) explainClose(err, stall error) error {
	switch {
	case err == nil || !e.options.SeparateWAL || errors.Is(err, ErrFenced):
		return err
	case e.trimmer.HasUncommitted():
		return fmt.Errorf("some acknowledged rows are not uploaded to %s, and only the WAL store %s has them: %w", e.options.Data, e.options.WAL, err)
	case stall != nil:
		err = fmt.Errorf("%w; its last error: %s", err, stall.Error())
	}
	return fmt.Errorf("every acknowledged row is uploaded, but the log in the WAL store %s was not closed: %w", e.options.WAL, err)
}
