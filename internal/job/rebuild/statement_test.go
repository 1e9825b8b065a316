package rebuild

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// truncation returns the statement TRUNCATE for "t", which holds the table's lock.
func (r *rig) truncation() Statement {
	t := r.table()
	return Statement{Table: t, Load: r.lock(t).Staged, Shape: protocol.Reshape{Where: "false"}}
}

// runStatement also drops the load, as SQL does.
func (r *rig) runStatement(ctx context.Context, st Statement) error {
	err := r.service.RunStatement(ctx, st)
	if l, found := tablecatalog.FindLoad(r.meta.View(), st.Load); found {
		_ = r.catalog.DropLoad(r.ctx, l) // a job would repeat it
	}
	return err
}

func (r *rig) begin(ctx context.Context, st Statement) <-chan error {
	answer := make(chan error, 1)
	go func() { answer <- r.runStatement(ctx, st) }()
	r.pass(time.Second)
	return answer
}

// startAndLose starts a statement's rebuild, and does not wait for it.
func (r *rig) startAndLose(st Statement) {
	old, record, err := r.service.prepareStatement(r.ctx, st)
	require.NoError(r.t, err)
	require.NoError(r.t, r.service.startStatement(r.ctx, old, record))
}

// recoveryCatalog saves only while its store is up.
type recoveryCatalog struct {
	log    *meta.Log
	isDown atomic.Bool
	saved  atomic.Pointer[meta.State]
}

func (c *recoveryCatalog) SaveCatalog(context.Context) error {
	if c.isDown.Load() {
		return errors.New("the store is down")
	}
	c.saved.Store(c.log.View())
	return nil
}

func (c *recoveryCatalog) SavedCatalog() *meta.State { return c.saved.Load() }

func (r *rig) takeStoreDown() *recoveryCatalog {
	c := &recoveryCatalog{log: r.meta}
	c.isDown.Store(true)
	r.recovery = c
	r.interrupt()
	return c
}

func TestATruncationThatHasLostItsProcessRemovesNoLaterRow(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		r.stop()
		r.startAndLose(r.truncation())
		ofEarlierProcess := r.lock(r.table())
		ofEarlierProcess.NodeEpoch--
		var change tablecatalog.Change
		change.PutLoad(ofEarlierProcess)
		require.NoError(t, r.catalog.Commit(r.ctx, &change))
		r.write(dayAndN, "[2,2]")
		r.startService()
		require.Equal(t, errCutOff.Reason, r.ended().Reason)
		require.Equal(t, "[1,1] [2,2]", r.rows())
	})
}

func TestOnlyTheNodeOfAStatementSwapsForIt(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		r.stop()
		r.startAndLose(r.truncation())
		r.nodeID = hosttest.NodeID + 1
		r.startService()
		require.Equal(t, errCutOff.Reason, r.ended().Reason)
		require.Equal(t, "[1,1]", r.rows())
	})
}

func TestAStatementAnswersOnlyOnceARecoveryWouldKeepItsSwap(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		store := r.takeStoreDown()
		answer := r.begin(r.ctx, r.truncation())
		require.Empty(t, r.rows())
		require.Empty(t, answer)
		require.Equal(t, protocol.RebuildRunning, r.state().State)

		store.isDown.Store(false)
		require.NoError(t, <-answer)
		saved, _ := store.SavedCatalog().Table("default.t")
		require.Equal(t, r.table().ID, saved.ID)
		require.Equal(t, protocol.RebuildDone, r.state().State)
	})
}

func TestAStatementWhoseSwapCannotBeSavedHasAnUnknownOutcome(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		r.takeStoreDown()
		require.ErrorIs(t, r.runStatement(r.ctx, r.truncation()), ErrUnknownOutcome)
	})
}

func TestACancelledStatementHasEndedWhenItAnswers(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		release := r.holdBack()
		ctx, cancel := context.WithCancel(r.ctx)
		answer := r.begin(ctx, r.truncation())
		cancel()
		err := <-answer
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, ErrUnknownOutcome)
		require.Equal(t, tablecatalog.Ordinary, r.table().Lifecycle.Phase)
		release()
		r.pass(time.Minute)
		require.Equal(t, "[1,1]", r.rows())
	})
}

func TestACancelThatComesAfterTheSwapIsASuccess(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		store := r.takeStoreDown()
		ctx, cancel := context.WithCancel(r.ctx)
		answer := r.begin(ctx, r.truncation())
		cancel()
		r.pass(time.Second)
		store.isDown.Store(false)
		require.NoError(t, <-answer)
		require.Empty(t, r.rows())
	})
}

func TestTheOutcomeOfAStatementOutlastsItsOldTable(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		old, record, err := r.service.prepareStatement(r.ctx, r.truncation())
		require.NoError(t, err)
		require.NoError(t, r.service.startStatement(r.ctx, old, record))
		require.NoError(t, r.tables.DDL.DropTable(r.ctx, protocol.Named{Name: r.done().OldTable}))
		r.pass(time.Second)
		require.Nil(t, r.service.current(record))
		require.NoError(t, r.service.outcome(r.ctx, record))
	})
}
