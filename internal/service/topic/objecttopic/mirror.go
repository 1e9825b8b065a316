package objecttopic

import (
	"bytes"
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
)

// StartMirrorAt is called by [partition.Log.StartMirrorAt].
func (b *tabletBackend) StartMirrorAt(offset int64, markers []batch.Batch) error {
	if b.readOnly() {
		return errReadOnly
	}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if _, err := b.AppendMirrored(ctx, markers); err != nil {
		return err
	}
	err := b.awaitOffset(ctx, offset)
	if err == nil {
		err = b.tablet.Trim(storecatalog.SaveTrimsLater(ctx), offset)
	}
	return b.translate("start the log", err)
}

// awaitOffset waits until the log is durable up to an offset, and skips to it if the log ends before it.
func (b *tabletBackend) awaitOffset(ctx context.Context, offset int64) error {
	pending, err := b.tablet.SkipTo(ctx, offset)
	if err != nil {
		return err
	}
	return pending.Wait(ctx)
}

// AppendMirrored is called by [partition.Log.AppendMirrored] and [partition.Log.EndMirroring].
func (b *tabletBackend) AppendMirrored(ctx context.Context, batches []batch.Batch) (partition.Future, error) {
	if b.readOnly() {
		return nil, errReadOnly
	}
	if len(batches) == 0 {
		pending, err := b.tablet.SkipTo(ctx, b.tablet.LogEnd())
		return future{pending, b}, b.translate("append", err)
	}
	// Old timestamps do not say when the source got a record, so retention here counts from the copy.
	pending, err := b.tablet.CopyKafka(ctx, b.now().UnixMilli(), batches...)
	if errors.Is(err, partition.ErrInvalidTxnState) {
		return nil, err
	}
	return future{pending, b}, b.translate("append", err)
}

// LastBatch is called by [partition.Log.LastBatch].
func (b *tabletBackend) LastBatch(ctx context.Context, end int64) (batch.Batch, error) {
	if err := b.awaitOffset(ctx, min(end, b.tablet.LogEnd())); err != nil {
		return nil, b.translate("read", err)
	}
	stored, _, err := b.probe(ctx, end-1)
	if err != nil {
		return nil, b.translate("read", err)
	}
	last, err := b.kafkaBatch(ctx, nil, stored)
	if err != nil || last == nil || last.NextOffset() < end { // the log ends in a gap
		return nil, b.translate("read", err)
	}
	return bytes.Clone(last), nil
}
