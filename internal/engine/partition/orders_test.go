package partition

import (
	"context"
	"errors"
	"testing"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// A and B are the two fetchers of node 0, which overlap while the partition changes between them.
func TestEveryOrderOfTwoFetchersOfADivergentLog(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		withReplicasInBubble(w.T, nil, func(s *replicaSet) {
			s.commit("a", "first")
			s.write(batch.BuilderOptions{}, "a", "never committed")
			s.elect(1, 0, 1, 2)
			s.write(batch.BuilderOptions{}, "a", "second")
			s.catchUp(2)
			for _, fetcher := range []string{"A", "B"} {
				w.Step(fetcher, "truncates, copies and acknowledges", func(ctx context.Context) {
					answer := orders.Request{Process: fetcher, Operation: "answer", Kinds: []orders.Kind{orders.Delay}}
					for range 3 {
						_, err := s.fetchWith(0, 1<<20, func() { _ = w.Call(ctx, answer) }) // a delay does not fail
						end, committed := s.logs[0].Offsets().LogEnd, s.leader().Offsets().HighWatermark
						if end < committed || (err != nil && !errors.Is(err, ErrFenced)) {
							w.Failf("the follower ends at %d, and the leader has committed %d: %v", end, committed, err)
						}
					}
				})
			}
			w.Settle()
			s.requireTable(map[string]string{"a": "second"})
		})
	})
}
