package supervisor

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestASuspendedWorkerRunsOnceForEachResumeAndEndsWithItsJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New[string, workerFunc](Options{Backoff: retries})
		runs := 0
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 1}, func(_ string, job *Job) (workerFunc, error) {
			return func(ctx context.Context) error {
				if ctx.Err() != nil {
					return nil
				}
				runs++
				job.Suspend()
				if runs == 2 { // before it has returned
					job.Resume()
				}
				return nil
			}, nil
		}))
		synctest.Wait()
		require.Equal(t, 1, runs)
		_, job, _ := s.Find("a")
		job.Resume()
		synctest.Wait()
		require.Equal(t, 3, runs)
		select {
		case <-job.Done():
			t.Fatal("a suspended job is done")
		default:
		}

		require.NoError(t, s.Close(t.Context()))
		<-job.Done()
		job.Resume()
		synctest.Wait()
		require.Equal(t, 3, runs)
	})
}

func TestAnUpdateLeavesOtherJobsAlone(t *testing.T) {
	s := New[string, workerFunc](Options{Backoff: retries})
	create := creating(func(context.Context) error { return nil })
	require.NoError(t, s.Reconcile(map[string]uint64{"kept": 1, "ended": 1}, create))
	require.NoError(t, s.Update(slices.Values([]string{"ended", "new"}), map[string]uint64{"new": 1}, create))
	for key, want := range map[string]bool{"kept": true, "ended": false, "new": true} {
		_, found := s.Get(key)
		require.Equal(t, want, found, key)
	}
	require.NoError(t, s.Close(t.Context()))
}
