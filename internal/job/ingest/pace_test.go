package ingest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// roundsOf sends 100 chunks of a size, one in each interval, and returns how many each round has. awaits says before which of them a
// caller waits.
func roundsOf(t *testing.T, interval time.Duration, bytes int64, awaits func(sent int) bool) (rounds []int) {
	const chunks = 100
	synctest.Test(t, func(t *testing.T) {
		queue, awaited := make(chan chunk, chunks), make(chan struct{}, 1)
		go func() {
			for sent := range chunks {
				<-time.After(interval)
				queue <- chunk{bytes: bytes}
				synctest.Wait()
				if awaits != nil && awaits(sent) {
					awaited <- struct{}{}
				}
			}
		}()
		p := pace{awaited: awaited}
		for stored := 0; stored < chunks; {
			round, _ := p.gather(t.Context(), <-queue, queue, 8*fullRoundBytes)
			rounds = append(rounds, len(round))
			stored += len(round)
		}
	})
	return rounds
}

func TestSteadyRecordsShareRoundsButTheFirstDoNotWait(t *testing.T) {
	rounds := roundsOf(t, 11*time.Millisecond, 1000, nil)
	require.Equal(t, []int{1, 1, 1, 1, 6, 9, 9}, rounds[:7])
	require.Len(t, rounds, burstRounds+11)
}

func TestOccasionalRecordsAndFullRoundsDoNotWait(t *testing.T) {
	require.Len(t, roundsOf(t, roundInterval, 1000, nil), 100)
	require.Len(t, roundsOf(t, time.Millisecond, fullRoundBytes, nil), 100)
	require.Len(t, roundsOf(t, time.Microsecond, fullRoundBytes/2, nil), burstRounds+48)
}

func TestACallerWhoWaitsEndsTheWaitOfARound(t *testing.T) {
	rounds := roundsOf(t, time.Millisecond, 1000, func(sent int) bool { return sent == 5 })
	require.Equal(t, []int{1, 1, 1, 1, 2, 1, 1, 1}, rounds[:8])
}
