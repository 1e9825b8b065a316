package meta

import (
	"context"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

// followerPause lets the other nodes of a cluster read the entries that are about to be truncated. One that has not would lose the
// outcome of its proposal in flight.
const followerPause = time.Second

// EraseHistory removes from the backend what was deleted from the state before the call, such as the key of a dropped partition. It
// replaces both snapshots and truncates the entries before them. It returns false if the backend may still have those bytes where
// this process cannot reach them, as etcd does in its old revisions.
func (l *Log) EraseHistory(ctx context.Context) (erased bool, err error) {
	if err := l.snapshotNow(ctx); err != nil {
		return false, err
	}
	if l.View().Clustered() {
		if err := backoff.Sleep(ctx, followerPause); err != nil {
			return false, err
		}
	}
	if err := l.snapshotNow(ctx); err != nil {
		return false, err
	}
	if _, err := l.backend.Truncate(ctx); err != nil {
		return false, err
	}
	file, isFile := l.backend.(interface{ EraseFreePages(context.Context) error })
	if !isFile {
		return false, nil
	}
	err = file.EraseFreePages(ctx)
	return err == nil, err
}

// snapshotNow stores a snapshot at a new index. It needs no lease, since a state has one encoding.
func (l *Log) snapshotNow(ctx context.Context) error {
	if _, err := l.Propose(ctx, DeleteKv{Key: "never-set"}); err != nil { // which changes only the index and the clock
		return err
	}
	state := l.View()
	return l.backend.PutSnapshot(ctx, state.index, state.EncodeSnapshot())
}
