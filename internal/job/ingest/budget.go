package ingest

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// budget bounds the bytes of the records that a run holds. Its own share is taken before the node's memory, so that one ingestion
// cannot queue for all of that.
type budget struct {
	share *semaphore.Weighted
	node  *semaphore.Weighted
}

func (b budget) acquire(ctx context.Context, n int64) error {
	if err := b.share.Acquire(ctx, n); err != nil {
		return err
	}
	err := b.node.Acquire(ctx, n)
	if err != nil {
		b.share.Release(n)
	}
	return err
}

func (b budget) tryAcquire(n int64) bool {
	if !b.share.TryAcquire(n) {
		return false
	}
	acquired := b.node.TryAcquire(n)
	if !acquired {
		b.share.Release(n)
	}
	return acquired
}

// release frees what a counter holds, and clears it.
func (b budget) release(held *int64) {
	b.node.Release(*held)
	b.share.Release(*held)
	*held = 0
}
