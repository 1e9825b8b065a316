package wal

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/stream/format"
	"github.com/tidemark-io/tidemark/internal/testing/faultstore"
	"github.com/tidemark-io/tidemark/objstore"
)

const testHedgeAfter = 20 * time.Millisecond

// runHedged begins when hedges are allowed. slow holds the first request for the next window.
func runHedged(t *testing.T, newGate func(func(faultstore.Op) bool) *faultstore.Gate, test func(w *walTest, slow *faultstore.Gate)) {
	runWAL(t, func(_ *testing.T, w *walTest) {
		w.Writer.mu.Lock()
		w.Writer.mu.hedges.minDelay = testHedgeAfter
		w.Writer.mu.Unlock()
		for range minHedgeSamples {
			w.appendAlone()
			w.acked()
		}
		w.acks = nil
		key := w.windowKey(minHedgeSamples)
		slow := newGate(faultstore.Matching(objstore.OpPutIfAbsent, key))
		w.store.SetInjector(slow.Inject)
		w.appendAlone()
		require.Empty(w.t, w.acked())
		w.store.SetInjector(nil)
		test(w, slow)
	})
}

func TestAHedgeAcknowledgesASlowPut(t *testing.T) {
	for _, newGate := range []func(func(faultstore.Op) bool) *faultstore.Gate{faultstore.NewGate, faultstore.NewReplyGate} {
		runHedged(t, newGate, func(w *walTest, slow *faultstore.Gate) {
			w.pass(testHedgeAfter + time.Millisecond)
			require.Equal(t, []string{"20"}, w.acked())
			gets := w.store.Count(objstore.OpGet)
			slow.Open()
			w.appendAlone()
			require.Equal(t, []string{"20", "21"}, w.acked())
			require.Equal(t, gets, w.store.Count(objstore.OpGet), "the loser compares nothing")
		})
	}
}

func TestAFailedHedgeLeavesTheOutcomeToTheFirstRequest(t *testing.T) {
	for _, refusal := range []error{objstore.ErrTransient, objstore.ErrDenied, objstore.ErrExists} {
		runHedged(t, faultstore.NewGate, func(w *walTest, slow *faultstore.Gate) {
			w.store.SetInjector(faultstore.FailNth(0, refusal))
			w.pass(time.Minute)
			require.Empty(t, w.acked(), refusal)
			require.NoError(t, w.Stalled(0))
			slow.Open()
			require.Equal(t, []string{"20"}, w.acked(), refusal)
		})
	}
}

func TestAHedgeDoesNotTakeAFenceForItsOwnObject(t *testing.T) {
	runHedged(t, faultstore.NewGate, func(w *walTest, slow *faultstore.Gate) {
		takeover := Takeover{Store: w.base, Prefix: testPrefix, Ended: 12, By: 13}
		_, err := takeover.putFence(w.t.Context(), minHedgeSamples*format.Window, -1)
		require.NoError(t, err)
		w.pass(time.Minute)
		require.Empty(t, w.acked())
		slow.Open()
		require.Equal(t, []string{"20 fenced by 13"}, w.acked())
	})
}

func TestTheAnswerToARequestThatHasLostIsIgnored(t *testing.T) {
	for _, answer := range []error{objstore.ErrTransient, objstore.ErrDenied} {
		runHedged(t, faultstore.NewGate, func(w *walTest, slow *faultstore.Gate) {
			slow.Open()
			w.acked()
			w.store.SetInjector(faultstore.Always(faultstore.Fault{
				Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, time.Second) }, Err: answer,
			}))
			w.appendAlone()
			w.acked()
			w.store.SetInjector(nil)
			w.pass(time.Minute)
			require.NoError(t, w.Stalled(0))
			require.NoError(t, w.Flush(w.t.Context()))
			require.Equal(t, []string{"20", "21"}, w.acked())
			require.Equal(t, minHedgeSamples+3, w.store.Count(objstore.OpPutIfAbsent))
		})
	}
}

func TestCloseWaitsForARequestThatHasLost(t *testing.T) {
	runHedged(t, faultstore.NewGate, func(w *walTest, slow *faultstore.Gate) {
		w.pass(time.Second)
		began := time.Now()
		time.AfterFunc(time.Second, slow.Open)
		require.NoError(t, w.Close(w.t.Context()))
		require.Equal(t, time.Second, time.Since(began))
	})
}

func TestNothingIsHedgedSoonAfterTheStoreHasThrottled(t *testing.T) {
	runHedged(t, faultstore.NewGate, func(w *walTest, _ *faultstore.Gate) {
		w.store.SetInjector(faultstore.FailNth(0, objstore.ErrThrottled))
		w.appendAlone()
		w.pass(time.Minute)
		require.Empty(t, w.acked())
	})
}

func TestHedgesAreBoundedInNumberAndMemory(t *testing.T) {
	p := newHedgePolicy(Limits{HedgeAfter: testHedgeAfter, IdleBytes: 250})
	now, hedges := time.Now(), 0
	for range 1000 {
		p.stored(100, time.Millisecond)
		if p.begin(100, now) {
			hedges++
			p.end(100)
		}
	}
	require.Equal(t, 100, hedges)

	for range 1000 {
		p.stored(100, time.Millisecond)
	}
	require.Equal(t, []bool{true, true, false}, []bool{p.begin(100, now), p.begin(100, now), p.begin(100, now)})
}

// tail is a store whose PUTs take a lognormal time around 40 ms, but for some stragglers.
type tail struct {
	every     int // one of so many is a straggler
	straggler time.Duration
	conflicts bool // a second request for a key is refused, as with status 409
}

// simulate appends each 50 ms, and returns the 99th percentile of the time to an acknowledgement, and the share of hedged PUTs.
func (s tail) simulate(t *testing.T, hedgeAfter time.Duration) (p99 time.Duration, hedged float64) {
	const appends = 3000
	runWAL(t, func(t *testing.T, w *walTest) {
		w.Writer.mu.Lock()
		w.Writer.mu.hedges = newHedgePolicy(Limits{HedgeAfter: hedgeAfter, IdleBytes: 1 << 20})
		w.Writer.mu.queue.limits.BatchInterval = 50 * time.Millisecond
		w.Writer.mu.queue.limits.Inflight = 50
		w.Writer.mu.Unlock()
		var mu sync.Mutex
		var latencies []time.Duration
		random, seen := rand.New(rand.NewPCG(1, 2)), map[string]bool{}
		w.store.SetInjector(faultstore.When(faultstore.Writes, func(op faultstore.Op) faultstore.Fault {
			mu.Lock()
			defer mu.Unlock()
			if seen[op.Key] && s.conflicts {
				return faultstore.Fault{Err: objstore.ErrTransient}
			}
			took := time.Duration(40e6 * math.Exp(0.29*random.NormFloat64()))
			if !seen[op.Key] && len(seen)%s.every == s.every-1 {
				took = s.straggler
			}
			seen[op.Key] = true
			return faultstore.Fault{Hook: func(ctx context.Context) { _ = backoff.Sleep(ctx, took) }}
		}))
		for i := range int64(appends) {
			began := time.Now()
			require.NoError(t, w.Submit(format.Record{Stream: 9, Base: i, Count: 1}, func(int64, error) {
				latencies = append(latencies, time.Since(began))
			}))
			w.pass(50 * time.Millisecond)
		}
		require.NoError(t, w.Close(t.Context()))
		slices.Sort(latencies)
		p99 = latencies[appends*99/100]
		hedged = float64(w.store.Count(objstore.OpPutIfAbsent))/float64(len(seen)) - 1
	})
	t.Logf("%+v, hedging after %v: p99 %v, %.1f%% hedged", s, hedgeAfter, p99.Round(time.Millisecond), 100*hedged)
	return p99, hedged
}

func TestHedgesHideStragglers(t *testing.T) {
	for _, s := range []tail{{every: 1000, straggler: 5 * time.Second}, {every: 33, straggler: 750 * time.Millisecond}} {
		without, _ := s.simulate(t, 0)
		with, hedged := s.simulate(t, testHedgeAfter)
		require.Less(t, with, without/4)
		require.Less(t, hedged, 0.06)
	}
}

func TestHedgesThatNeverWinBecomeRare(t *testing.T) {
	_, hedged := tail{every: 33, straggler: 750 * time.Millisecond, conflicts: true}.simulate(t, testHedgeAfter)
	require.Less(t, hedged, 0.01)
}
