package mirrorfetch

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// The copy has the offsets 0 to 2, and the source now begins at 5.
func TestEveryOrderOfAnOvertakenFirstCopyAndANewIngestion(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		c, hold := firstCopy(w.T, build(w.T, 0, "abc"))
		fetch := func(ctx context.Context) {
			c.next()
			if c.cursor.outOfRange(5, 9) != nil {
				return
			}
			if w.Call(ctx, orders.Request{Process: "source", Operation: "answer", Kinds: []orders.Kind{orders.Delay, orders.Fail}}) == nil {
				_ = c.answer(5, 9, build(w.T, 5, "fg")) // the next fetch repeats it
			}
		}
		var startOfIngestion int64
		w.Step("A", "fetches", fetch)
		w.Step("B", "creates an ingestion", func(context.Context) {
			hold.Store(holdFrom(0))
			startOfIngestion = c.cursor.log.Offsets().LogStart
		})
		w.Settle()
		if start := c.cursor.log.Offsets().LogStart; start != startOfIngestion {
			w.Failf("the offsets %d to %d were deleted under the hold", startOfIngestion, start-1)
		}
		if startOfIngestion == 0 {
			hold.Store(holdFrom(3))
			w.Prepare("the ingestion has stored the copy", fetch)
		}
		require.EqualValues(w.T, 7, c.next())
	})
}
