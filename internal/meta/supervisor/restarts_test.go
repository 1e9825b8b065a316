package supervisor

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// startFlapping returns a job whose part says that it works, and three seconds later fails with an error that counts as transient.
func startFlapping(t *testing.T, beforeFailing func(*Job)) (job *Job, mend func()) {
	job = NewJob(Options{Backoff: retries, Transient: func(error) bool { return true }, TransientFor: time.Hour})
	isMended := make(chan struct{})
	go job.Retry(t.Context(), "stream", func(ctx context.Context) error {
		job.Report("stream", nil)
		select {
		case <-isMended:
			return nil
		case <-ctx.Done():
			return nil
		case <-time.After(3 * time.Second):
			beforeFailing(job)
			return errors.New("connection reset")
		}
	})
	return job, func() { close(isMended) }
}

func TestAPartThatKeepsRestartingWithoutProgressIsFailing(t *testing.T) {
	for name, end := range map[string]func(*Job){
		"it progresses":    func(j *Job) { j.Progress(8, false) },
		"it has caught up": func(j *Job) { j.Progress(7, true) },
		"it stays up":      func(*Job) { <-time.After(restartsMemory) },
	} {
		t.Run("until "+name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				job, mend := startFlapping(t, func(j *Job) { j.Progress(7, false) })
				<-time.After(10 * time.Second)
				require.Empty(t, job.Failures())
				<-time.After(20 * time.Second)
				for range 20 { // also in the moments in which it seems to work
					require.Equal(t, "stream: it keeps restarting without progress: connection reset", Summarize(job.Failures()))
					require.Error(t, job.Failure("stream"))
					<-time.After(500 * time.Millisecond)
				}
				mend()
				end(job)
				require.Empty(t, job.Failures())
			})
		})
	}
}

func TestRestartsWithProgressBetweenThemAreNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job, _ := startFlapping(t, func(j *Job) { j.Progress(j.Now().Unix(), false) })
		<-time.After(time.Minute)
		require.Empty(t, job.Failures())
	})
}

func TestTheRetriesOfOneOutageAreNoSeriesOfRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := NewJob(Options{Backoff: retries})
		end := time.Now().Add(2 * time.Minute)
		job.Retry(t.Context(), Whole, func(context.Context) error {
			if time.Now().Before(end) {
				return errors.New("the store is away")
			}
			return nil
		})
		require.Empty(t, job.Failures())
	})
}

func TestOnlyAJobThatReplacesItsOwnWorkerCountsThatAsARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New[string, workerFunc](Options{Backoff: retries})
		var version uint64
		replace := func() *Job {
			version++
			require.NoError(t, s.Reconcile(map[string]uint64{"a": version}, creating(func(context.Context) error { return nil })))
			<-time.After(3 * time.Second)
			_, job, _ := s.Find("a")
			return job
		}
		for range 10 {
			require.Empty(t, replace().Failures())
		}
		for range minRestarts {
			replace().Restarting(Whole, errors.New("the definition has changed"))
		}
		require.Equal(t, "it keeps restarting without progress: the definition has changed", Summarize(replace().Failures()))
		require.Empty(t, replace().Failures())
		require.NoError(t, s.Close(t.Context()))
	})
}

func TestAJobWhosePreviousWorkerDoesNotStopIsFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New[string, workerFunc](Options{Backoff: retries})
		release := make(chan struct{})
		stuck := creating(func(context.Context) error {
			<-release
			return nil
		})
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 1}, stuck))
		require.NoError(t, s.Reconcile(map[string]uint64{"a": 2}, stuck))
		_, job, _ := s.Find("a")
		<-time.After(2 * stopTime)
		require.False(t, job.HasStarted())
		require.EqualError(t, job.Failure(Whole), "its previous worker does not stop")

		close(release)
		<-job.Done()
		require.Empty(t, job.Failures())
	})
}
