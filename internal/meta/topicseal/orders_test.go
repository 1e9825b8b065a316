package topicseal

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// A and B are about to delete a topic, and L leads its partition. The deletion may follow at any time, so the ends must always be right.
func TestEveryOrderOfSealsKeepsTheEndsAboveAcknowledgedRecords(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		a, b, leader := w.OpenLog("A", metadata), w.OpenLog("B", metadata), w.OpenLog("L", metadata)
		topic := meta.TopicID{1}
		isSealed := Watch(leader, topic)
		var acknowledged atomic.Int64
		seal := func(process string, log *meta.Log) func(context.Context) {
			return func(ctx context.Context) {
				_ = Seal(ctx, log, topic, func(ctx context.Context) ([]int64, error) { // the deletion follows an error too
					if err := leader.CatchUp(ctx); err != nil {
						return nil, err
					}
					ends := []int64{acknowledged.Load()}
					return ends, w.Call(ctx, orders.Request{Process: process, Operation: "ends", Kinds: []orders.Kind{orders.Delay, orders.Fail}})
				})
			}
		}
		produce := func(context.Context) {
			if !isSealed() {
				acknowledged.Add(1)
			}
		}
		check := func(ctx context.Context) {
			if leader.CatchUp(ctx) != nil {
				return
			}
			ends := Ends(leader.View(), topic)
			if (ends != nil && ends[0] < acknowledged.Load()) || (ends == nil && !w.HasSchedule()) {
				w.Failf("the ends are %v, and %d records were acknowledged", ends, acknowledged.Load())
			}
		}
		w.Step("A", "seals the topic", seal("A", a))
		w.Step("L", "takes a record", produce)
		w.Step("L", "compares the ends", check)
		w.Step("L", "lifts the seal", func(ctx context.Context) { _, _ = leader.Do(ctx, Lift(topic)) })
		w.Step("L", "takes a record", produce)
		w.Step("B", "seals the topic", seal("B", b))
		w.Settle()
		w.Prepare("the topic is deleted", check)
	})
}
