package metastore

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// The stream engine of process A renews the node's epoch while the client C asks A for a producer id. B then takes the node over.
func TestEveryOrderOfARenewalRefusesProducerIDsOnlyToAProcessThatWasTakenOver(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		a, b := w.OpenLog("A", metadata), w.OpenLog("B", metadata)
		var member *meta.Member
		w.Prepare("A joins", func(ctx context.Context) {
			var err error
			member, err = meta.Join(ctx, a, meta.MemberOptions{Node: 1})
			require.NoError(w.T, err)
			w.Cleanup(member.Close)
		})
		var refusal error
		w.Step("A", "renews its epoch", func(ctx context.Context) { _, _ = member.Renew(ctx) }) // the engine's next start repeats it
		w.Step("C", "asks A for an id", func(ctx context.Context) { _, refusal = NewProducerIDs(a, member, time.Now).Take(ctx) })
		w.Settle()
		w.Prepare("B takes the node over", func(ctx context.Context) {
			if errors.Is(refusal, meta.NodeEpochMismatch) {
				w.Failf("A's own renewal has refused the id: %v", refusal)
			}
			_, err := b.Do(ctx, meta.RegisterNode{Node: 1, ExpectedEpoch: -1, Incarnation: [16]byte{1}})
			require.NoError(w.T, err)
			if id, err := NewProducerIDs(a, member, time.Now).Take(ctx); err == nil {
				w.Failf("A got the id %d after the takeover", id)
			}
		})
	})
}
