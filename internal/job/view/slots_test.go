package view

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
)

// simulatedView has rounds that only wait, in the time of a [synctest] bubble.
type simulatedView struct {
	slots              *slots
	workerStart, takes time.Duration
	expected           time.Duration
	preemptions        int
}

// round returns the time until one has finished.
func (v *simulatedView) round(ctx context.Context) time.Duration {
	began := time.Now()
	for {
		took, err := v.slots.run(ctx, v.expected, func(ctx context.Context, begin func()) error {
			if err := backoff.Sleep(ctx, v.workerStart); err != nil {
				return err
			}
			begin()
			return backoff.Sleep(ctx, v.takes)
		})
		v.expected = expectedAfter(v.expected, took, err)
		if !errors.Is(err, errPreempted) {
			return time.Since(began)
		}
		v.preemptions++
	}
}

// startRounds begins one for each duration. The channel gets the views whose round has ended.
func startRounds(ctx context.Context, s *slots, durations ...time.Duration) <-chan *simulatedView {
	ended := make(chan *simulatedView, len(durations))
	for _, takes := range durations {
		go func() {
			v := &simulatedView{slots: s, takes: takes}
			v.round(ctx)
			ended <- v
		}()
		synctest.Wait()
	}
	return ended
}

func TestSlowRoundsDelayNeitherShortNorMediumOnesAndStillFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slots{ordinary: 2}
		slow := startRounds(t.Context(), s, time.Hour, time.Hour, time.Hour)
		medium := &simulatedView{slots: s, takes: 15 * time.Second}
		require.Less(t, medium.round(t.Context()), 5*time.Minute)
		for range 5 {
			require.Less(t, medium.round(t.Context()), 5*medium.takes)
		}

		startRounds(t.Context(), s, medium.takes)
		short := &simulatedView{slots: s, takes: time.Second}
		for range 100 {
			require.LessOrEqual(t, short.round(t.Context()), spareFor+spareAfter+2*short.takes)
		}
		require.Zero(t, (<-slow).preemptions, "the oldest round")
		<-slow
		<-slow
		require.Empty(t, s.running)
	})
}

func TestRoundsOfSimilarLengthsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const short = spareFor - time.Second
		durations := []time.Duration{short, short, short, short, time.Minute, short, short}
		ended := startRounds(t.Context(), &slots{ordinary: 2}, durations...)
		for range durations {
			require.Zero(t, (<-ended).preemptions)
		}
	})
}

func TestCallsThatWaitForAWorkerOutlastItsStatement(t *testing.T) {
	for _, action := range []string{
		flightrpc.ActionCreateView, flightrpc.ActionCheckView, flightrpc.ActionAlterView, flightrpc.ActionVerifyView, flightrpc.ActionAwaitView,
	} {
		require.Greater(t, flightrpc.ActionTimeout(action), sqlpool.DefaultTimeout, action)
	}
}

func TestTheStartOfAWorkerIsNoPartOfARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slots{ordinary: 1}
		startRounds(t.Context(), s, time.Hour)
		v := &simulatedView{slots: s, workerStart: 2 * spareFor, takes: time.Second}
		v.round(t.Context())
		require.Zero(t, v.preemptions)
		require.Equal(t, v.takes, v.expected)
	})
}
