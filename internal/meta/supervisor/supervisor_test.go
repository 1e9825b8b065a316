package supervisor

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/meta"
)

type workerFunc func(context.Context) error

func (f workerFunc) Run(ctx context.Context) error { return f(ctx) }

var retries = backoff.Policy{Min: time.Second, Max: 8 * time.Second}

func creating(f workerFunc) func(string, *Job) (workerFunc, error) {
	return func(string, *Job) (workerFunc, error) { return f, nil }
}

func TestANewVersionRunsOnlyAfterAllEarlierOnesHaveReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New[string, workerFunc](Options{Backoff: retries})
		events := make(chan string, 8)
		release := make(chan struct{})
		version := func(name string) workerFunc {
			return func(ctx context.Context) error {
				events <- "start " + name
				<-ctx.Done()
				<-release
				events <- "end " + name
				return nil
			}
		}
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 1}, creating(version("1"))))
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 1}, creating(version("unchanged"))))
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 2}, creating(version("2"))))
		require.NoError(t, s.Reconcile(nil, nil))
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 3}, creating(version("3"))))
		synctest.Wait()
		require.Len(t, events, 1)

		close(release)
		require.NoError(t, s.Close(t.Context()))
		for _, want := range []string{"start 1", "end 1", "start 2", "end 2", "start 3", "end 3"} {
			require.Equal(t, want, <-events)
		}
		require.Empty(t, s.stopping)
		require.Empty(t, s.Workers())
	})
}

func TestCloseEndsWithItsContextAndStartsNothingMore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New[string, workerFunc](Options{})
		release := make(chan struct{})
		stuck := creating(func(context.Context) error {
			<-release
			return nil
		})
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 1}, stuck))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, s.Close(ctx), context.DeadlineExceeded)

		require.NoError(t, s.Reconcile(map[string]uint64{"b": 1}, stuck))
		_, found := s.Get("b")
		require.False(t, found)
		close(release)
		require.NoError(t, s.Close(t.Context()))
	})
}

func TestAJobThatCannotBeCreatedHoldsUpNoOther(t *testing.T) {
	s := New[string, workerFunc](Options{})
	unreadable := errors.New("unreadable")
	err := s.Reconcile(map[string]uint64{"bad": 1, "good": 1}, func(key string, _ *Job) (workerFunc, error) {
		if key == "bad" {
			return nil, unreadable
		}
		return func(context.Context) error { return nil }, nil
	})
	require.ErrorIs(t, err, unreadable)
	_, found := s.Get("good")
	require.True(t, found)
	require.Len(t, s.Workers(), 1)
	require.NoError(t, s.Close(t.Context()))
}

func TestAWorkerThatPanicsIsReportedAndRunAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New[string, workerFunc](Options{Backoff: retries})
		var job *Job
		runs := 0
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 1}, func(_ string, created *Job) (workerFunc, error) {
			job = created
			return func(context.Context) error {
				runs++
				if runs == 1 {
					panic("bad record")
				}
				return nil
			}, nil
		}))
		synctest.Wait()
		require.EqualError(t, job.Failures()[0], "internal error: bad record")

		<-job.Done()
		require.Equal(t, 2, runs)
		require.Empty(t, job.Failures())
		require.NoError(t, s.Close(t.Context()))
	})
}

// manualClock advances by exactly the time that is waited for.
type manualClock struct {
	now   time.Time
	waits []time.Duration
}

func (c *manualClock) clock() Clock {
	return Clock{
		Now: func() time.Time { return c.now },
		After: func(d time.Duration) <-chan time.Time {
			c.waits = append(c.waits, d.Truncate(time.Second))
			c.now = c.now.Add(d)
			fired := make(chan time.Time, 1)
			fired <- c.now
			return fired
		},
	}
}

func TestBackoffDoublesAndProgressResetsIt(t *testing.T) {
	var clock manualClock
	job := NewJob(Options{Clock: clock.clock(), Backoff: retries})
	tries := 0
	job.Retry(t.Context(), "partition 0", func(context.Context) error {
		tries++
		switch tries {
		case 6:
			job.Report("partition 0", nil)
		case 7:
			return nil
		}
		return errors.New("unavailable")
	})
	const s = time.Second
	require.Equal(t, []time.Duration{s, 2 * s, 4 * s, 8 * s, 8 * s, s}, clock.waits)
}

func TestAFailureHoldsUpAndNamesOnlyItsPart(t *testing.T) {
	var clock manualClock
	job := NewJob(Options{Clock: clock.clock(), Backoff: retries})
	lost := errors.New("a file is lost")
	job.Report("bucket 1", lost)
	job.Report("bucket 2", nil)
	require.Positive(t, job.Backoff("bucket 1"))
	require.Zero(t, job.Backoff("bucket 2"))
	require.Len(t, job.Failures(), 1)
	require.EqualError(t, job.Failures()[0], "bucket 1: a file is lost")
	require.ErrorIs(t, job.Failures()[0], lost)

	clock.now = clock.now.Add(2 * time.Second)
	require.Zero(t, job.Backoff("bucket 1"))
	clock.now = clock.now.Add(-time.Hour)
	require.Equal(t, 2*retries.Max, job.Backoff("bucket 1"))
}

func TestATransientErrorIsReportedOnlyWhenItLasts(t *testing.T) {
	var clock manualClock
	moved := errors.New("not the leader")
	job := NewJob(Options{
		Clock: clock.clock(), Backoff: retries, TransientFor: 10 * time.Second,
		Transient: func(err error) bool { return errors.Is(err, moved) },
	})
	began := clock.now
	job.Report(Whole, moved)
	require.Empty(t, job.Failures())
	clock.now = clock.now.Add(10 * time.Second)
	job.Report(Whole, moved)
	require.Equal(t, []Failure{{Part: Whole, Err: moved, Since: began}}, job.Failures())
}

func TestAnErrorCausedByStoppingIsNotReported(t *testing.T) {
	job := NewJob(Options{})
	ctx, cancel := context.WithCancel(t.Context())
	calls := 0
	job.Every(ctx, Whole, 0, func(ctx context.Context) error {
		calls++
		if calls == 3 {
			cancel()
		}
		return ctx.Err()
	})
	require.Equal(t, 3, calls)
	require.Empty(t, job.Failures())
}

// The expected owners are those that release 0.3.0 computes.
func TestOwnersAreThoseOfEarlierReleases(t *testing.T) {
	brokers := []meta.Broker{
		{ID: 1, State: meta.BrokerStopped, Flight: "a:1"},
		{ID: 2, State: meta.BrokerActive},
		{ID: 3, State: meta.BrokerActive, Flight: "c:1"},
		{ID: 4, State: meta.BrokerActive, Flight: "d:1"},
	}
	var ingestions, lakes []int32
	for i, name := range []string{"orders", "users", "events", "clicks", "stock", "logs"} {
		ingestions = append(ingestions, highest(slices.Values(brokers), IngestionRank(name)))
		lakes = append(lakes, highest(slices.Values(brokers), LakeRank(meta.TableID(i+1))))
	}
	require.Equal(t, []int32{4, 3, 3, 4, 4, 3}, ingestions)
	require.Equal(t, []int32{3, 4, 4, 3, 4, 4}, lakes)
	require.EqualValues(t, 2, highest(slices.Values(brokers), LowestActiveID))
	require.Equal(t, NoOwner, highest(slices.Values(brokers[:1]), LowestActiveID))
}
