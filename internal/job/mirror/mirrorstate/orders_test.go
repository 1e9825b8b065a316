package mirrorstate

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

func TestEveryOrderOfTwoNodesThatReserveProducerIDs(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		reserve := func(ctx context.Context, log *meta.Log) error {
			ids, err := ReserveProducerIDs(ctx, log)
			if err == nil && (ids.MayCollide(0) || ids.MayCollide(reservedIDs-1) || log.View().CountedProducerIDs() != reservedIDs) {
				w.Failf("the ids from %d to %d are reserved, and %d counted", ids.From, ids.To, log.View().CountedProducerIDs())
			}
			return err
		}
		var log *meta.Log
		for _, node := range []string{"A", "B"} {
			own := w.OpenLog(node, metadata)
			w.Step(node, "reserves the ids", func(ctx context.Context) { _ = reserve(ctx, own) }) // it may fail
			log = own
		}
		w.Settle()
		w.Prepare("a promotion asks for them", func(ctx context.Context) { require.NoError(w.T, reserve(ctx, log)) })
	})
}
