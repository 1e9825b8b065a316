package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
)

func TestOnlyADiskThatStallsAloneIsGivenUp(t *testing.T) {
	// A disk returns how long a sync takes that begins at a time.
	type disk func(at time.Duration) time.Duration
	taking := func(d time.Duration) disk { return func(time.Duration) time.Duration { return d } }
	stalling := func(from, until time.Duration) disk {
		return func(at time.Duration) time.Duration {
			if at < from {
				return 0
			}
			return max(until-at, 0)
		}
	}
	const s, never = time.Second, 24 * time.Hour
	for name, c := range map[string]struct {
		own, peer        disk
		stalled, givenUp bool
	}{
		"healthy":                       {own: taking(0), peer: taking(0)},
		"slow":                          {own: taking(8 * s), peer: taking(0)},
		"a short stall":                 {own: stalling(20*s, 28*s), peer: taking(0)},
		"hung":                          {own: stalling(20*s, never), peer: taking(0), stalled: true, givenUp: true},
		"hung beside a slow one":        {own: stalling(20*s, never), peer: taking(2 * s), stalled: true, givenUp: true},
		"all hung, the other one later": {own: stalling(20*s, never), peer: stalling(27*s, never), stalled: true},
		"all hung, the other one less":  {own: stalling(20*s, 200*s), peer: stalling(20*s, 198*s)},
		"still hung after the others":   {own: stalling(20*s, never), peer: stalling(20*s, 200*s), stalled: true, givenUp: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				began := time.Now()
				monitor := func(d disk) *diskMonitor {
					m := newDiskMonitor(func() error { return backoff.Sleep(ctx, d(time.Since(began))) })
					go m.probeRegularly(ctx, s)
					return m
				}
				own, peer := monitor(c.own), monitor(c.peer)
				watch, stop := context.WithTimeout(ctx, 10*time.Minute)
				defer stop()
				err := own.awaitStall(watch, s, func() map[int32]diskState { return map[int32]diskState{2: peer.state(), 3: {}} })
				require.Equal(t, c.givenUp, err == nil)
				if name != "slow" { // it is reported during each sync
					require.Equal(t, c.stalled, own.state().Stalled)
				}
			})
		})
	}
}
