package runner_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/coordinator"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
)

// term is a log during one leader epoch. This node leads in even epochs.
type term struct {
	*memLog
	epoch   int32
	current *atomic.Int32
}

func (l term) LeaderEpoch() int32 { return l.epoch }

func (l term) Leading() bool { return l.current.Load() == l.epoch }

func (l term) CheckLeader() func(context.Context) error { return nil }

func (l term) AppendAtomic(ctx context.Context, ms int64, records []runner.KeyValue, _ *runner.Transaction) (runner.Pending, error) {
	return l.Append(ctx, ms, records)
}

func (l term) AppendMarker(context.Context, runner.EndMarker) (runner.Pending, error) {
	panic("unused")
}

// counter appends a record for each request, and starts a task that runs until its shard stops.
type counter struct {
	shard           *runner.Shard
	replayed, tasks *atomic.Int32
}

type increment struct{}

func (increment) Refuse(err error) coordinator.Answer { return &coordinator.Done{Err: err} }

func (c counter) Replay(runner.Entry) error { c.replayed.Add(1); return nil }
func (counter) Loaded(int64)                {}
func (counter) Tick(int64) bool             { return false }
func (counter) Next() (int64, bool)         { return 0, false }
func (counter) Len() int                    { return 0 }

func (c counter) Handle(_ int64, t coordinator.Ticket, r runner.Request) {
	c.shard.Reply(coordinator.Reply{To: t, Answer: r.Refuse(c.shard.Append([]runner.KeyValue{{}}))})
	c.shard.Go(func(ctx context.Context) {
		c.tasks.Add(1)
		<-ctx.Done()
		c.tasks.Add(-1)
	})
}

func TestShardsAndTheirTasksFollowLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var epoch, replayed, tasks atomic.Int32
		log := newMemLog()
		log.hold()
		pool := runner.NewPool(runner.Options{
			Partitions: func() int32 { return 1 },
			Open: func(int32) (runner.Log, error) {
				if epoch.Load()%2 == 1 {
					return nil, coordinator.ErrNotCoordinator
				}
				return term{log, epoch.Load(), &epoch}, nil
			},
		}, func(s *runner.Shard) runner.Machine { return counter{s, &replayed, &tasks} })
		submit := func() *runner.Call {
			defer synctest.Wait()
			return pool.Submit("key", increment{})
		}

		first := submit()
		require.Zero(t, tasks.Load(), "its record is not durable")
		log.release()
		require.NoError(t, first.Wait(t.Context()).Error())
		unreplicated := submit()
		require.EqualValues(t, 1, tasks.Load())

		epoch.Store(1)
		pool.Reconcile()
		require.Zero(t, tasks.Load())
		require.ErrorIs(t, unreplicated.Wait(t.Context()).Error(), coordinator.ErrNotCoordinator)
		require.ErrorIs(t, submit().Wait(t.Context()).Error(), coordinator.ErrNotCoordinator)

		log.release()
		for _, e := range []int32{2, 4} { // the second time, the term in between goes unnoticed
			epoch.Store(e)
			pool.Reconcile()
			synctest.Wait()
			require.EqualValues(t, 2, replayed.Swap(0))
		}

		unreplicated = submit()
		require.NoError(t, pool.Close(t.Context()), "without waiting for followers")
		require.ErrorIs(t, unreplicated.Wait(t.Context()).Error(), coordinator.ErrNotCoordinator)
	})
}

// checkedTerm is a term in a cluster. Each check of its leadership takes one verdict.
type checkedTerm struct {
	term
	verdicts chan error
}

func (l checkedTerm) CheckLeader() func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case err := <-l.verdicts:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestAnAnswerFromMemoryWaitsForACheckOfLeadershipThatBeganAfterItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := checkedTerm{term{newMemLog(), 0, new(atomic.Int32)}, make(chan error)}
		r := runner.New(runner.Options{Partitions: func() int32 { return 1 }, Open: func(int32) (runner.Log, error) { return log, nil }})
		defer func() { require.NoError(t, r.Close(t.Context())) }()
		commit := func(offset int64) *runner.Call {
			defer synctest.Wait()
			return r.Submit(&coordinator.Commit{
				Group: "g", Generation: -1, RetentionMs: -1, Offsets: []coordinator.CommittedOffset{{Topic: "t", Offset: offset}},
			})
		}
		verdict := func(err error) {
			select {
			case log.verdicts <- err:
			default:
				require.Fail(t, "the leadership is not being checked")
			}
		}

		require.NoError(t, commit(5).Wait(t.Context()).Error(), "its own write shows that the shard leads")
		repeated := commit(5)
		verdict(nil)
		require.NoError(t, repeated.Wait(t.Context()).Error())

		log.hold()
		written := commit(6)
		repeated = commit(6)
		log.release()
		require.NoError(t, written.Wait(t.Context()).Error())
		verdict(errors.New("another node has taken over"))
		require.ErrorIs(t, repeated.Wait(t.Context()).Error(), coordinator.ErrNotCoordinator)
	})
}

// restless always has something due.
type restless struct{ counter }

func (restless) Next() (int64, bool) { return 0, true }
func (restless) Tick(int64) bool     { return true }

func (m restless) Handle(_ int64, t coordinator.Ticket, r runner.Request) {
	m.shard.Reply(coordinator.Reply{To: t, Answer: r.Refuse(nil)})
}

func TestATimerThatIsAlwaysDueDoesNotKeepRequestsWaiting(t *testing.T) {
	pool := runner.NewPool(runner.Options{
		Partitions: func() int32 { return 1 },
		Open:       func(int32) (runner.Log, error) { return newMemLog(), nil },
	}, func(s *runner.Shard) runner.Machine { return restless{counter{shard: s}} })
	for range 2 { // the timers run after each request
		require.NoError(t, pool.Submit("key", increment{}).Wait(t.Context()).Error())
	}
	require.NoError(t, pool.Close(t.Context()))
}
