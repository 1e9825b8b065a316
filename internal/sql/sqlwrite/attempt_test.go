package sqlwrite

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
)

// onlyWorker is the one worker of a pool.
type onlyWorker struct {
	slots  *budget.Budget
	isHeld bool
}

func (w *onlyWorker) Acquire(ctx context.Context) error {
	err := w.slots.Acquire(ctx, 1)
	w.isHeld = err == nil
	return err
}

func (w *onlyWorker) Release() {
	if w.isHeld {
		w.slots.Release(1)
		w.isHeld = false
	}
}

func (r *rig) isLocked() bool { return tablecatalog.LockHolder(r.node.Meta.View(), r.table().ID) != "" }

// startAfterConflict runs a statement whose first attempt has a conflict. locked is each later attempt.
func (r *rig) startAfterConflict(worker Worker, locked func(context.Context, *Attempt) error) <-chan error {
	result := make(chan error, 1)
	go func() {
		result <- r.service.Retry(r.ctx, worker, func(ctx context.Context, a *Attempt) error {
			if a.lock == nil {
				return conflict(r.table())
			}
			return locked(ctx, a)
		})
	}()
	r.pass(time.Minute)
	return result
}

func TestAStatementThatWaitsForAWorkerKeepsNoWriterWaiting(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		worker := &onlyWorker{slots: budget.New(1)}
		require.NoError(t, worker.slots.Acquire(r.ctx, 1))
		var hadBoth bool
		result := r.startAfterConflict(worker, func(context.Context, *Attempt) error {
			hadBoth = worker.isHeld && r.isLocked()
			return nil
		})
		require.False(t, r.isLocked())
		r.expect(updateAll, ok)
		require.Empty(t, result)
		worker.slots.Release(1)
		require.NoError(t, <-result)
		require.True(t, hadBoth)
		require.False(t, worker.isHeld)
	})
}

func TestAStatementThatWaitsForALockKeepsNoQueryWaiting(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		worker := &onlyWorker{slots: budget.New(1)}
		require.NoError(t, worker.slots.Acquire(r.ctx, 1))
		result := r.startAfterConflict(worker, func(context.Context, *Attempt) error { return nil })
		_, finish := r.holdAt(updateAll, isLocking)
		worker.slots.Release(1)
		r.pass(time.Minute)
		held, _ := worker.slots.Used()
		require.Zero(t, held)
		require.NoError(t, finish())
		require.NoError(t, <-result)
	})
}

func TestAStatementThatLacksMemoryUnderItsLockFreesThatWhileItWaits(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		memory := budget.New(statementBytes)
		r.service.o.Memory = Memory{Rows: memory}
		require.NoError(t, memory.Acquire(r.ctx, 1))
		update := Parse("update t set note = '"+strings.Repeat("x", 2*smallRowsBytes)+"' where id = 1", true)
		result := r.startAfterConflict(noWorker{}, func(ctx context.Context, a *Attempt) error {
			_, err := update.constants.changeByKey(ctx, a, r.session, [][]pgtypes.Value{nil})
			return err
		})
		require.False(t, r.isLocked())
		require.Empty(t, result)
		memory.Release(1)
		require.NoError(t, <-result)
		require.Contains(t, r.rows("t")[0], "xxx")
		held, _ := memory.Used()
		require.Zero(t, held)
	})
}
