package sqlpool

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheStatementsOfALeaseGoBeforeThoseThatWait(t *testing.T) {
	f := newFixture(t, Options{Workers: 1})
	ctx := f.as("ana")
	lease := f.NewLease()
	require.NoError(t, lease.Acquire(ctx))
	require.EqualValues(t, 1, f.Stats().Started)
	waiting := make(chan error, 1)
	go func() {
		_, err := f.try("ana", "pid")
		waiting <- err
	}()
	f.eventually(func() bool { return f.Stats().Waiting == 1 })
	for range 2 {
		require.NoError(t, f.Run(ctx, Statement{Query: "pid", Lease: lease}, onText(func(string) error { return nil })))
	}
	require.Empty(t, waiting)
	lease.Release()
	require.NoError(t, <-waiting)
	require.Equal(t, Stats{Idle: 1, Started: 1}, f.Stats())
}

func TestALeaseThatIsNotUsedOrNotAcquiredLeavesItsSlotFree(t *testing.T) {
	f := newFixture(t, Options{Workers: 1})
	first, second := f.NewLease(), f.NewLease()
	require.NoError(t, first.Acquire(f.as("ana")))
	ended, cancel := context.WithCancel(f.as("ana"))
	cancel()
	require.ErrorIs(t, second.Acquire(ended), context.Canceled)
	second.Release()
	first.Release()
	require.Equal(t, Stats{Idle: 1, Started: 1}, f.Stats())
}
