package replay

import (
	"context"
	"maps"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// process is a node that runs the replay of a rig. Its reads of the topic and its writes to the table can be late, or fail.
type process struct {
	*rig
	world *orders.World
	name  string
}

func (p process) call(ctx context.Context, operation string) error {
	return p.world.Call(ctx, orders.Request{Process: p.name, Operation: operation, Kinds: []orders.Kind{orders.Delay, orders.Fail}})
}

func (p process) ReadTopic(ctx context.Context, sinceMs int64, first map[int32]int64, visit func([]convert.Record) error) error {
	if err := p.rig.ReadTopic(ctx, sinceMs, first, visit); err != nil {
		return err
	}
	return p.call(ctx, "read")
}

func (p process) Store(ctx context.Context, c Converted, veto func(int32) error, unread func(routing.Target) *int64) ([]routing.Target, error) {
	if err := p.call(ctx, "store"); err != nil {
		return nil, err
	}
	written, err := p.rig.Store(ctx, c, veto, unread)
	if err != nil {
		return nil, err
	}
	return written, p.call(ctx, "answer")
}

func (p process) replay(ctx context.Context) {
	job := p.job()
	job.Ingestion = p
	_, _ = job.Step(ctx) // the last attempt finishes the replay
}

// A and B run the same replay, as after a change of its owner, and W is another writer.
func TestEveryOrderOfTwoReplaysAndAWriterKeepsNewerRows(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		r := newRig(w.T, keyed)
		want := map[int64]int64{}
		w.Prepare("four records are rejected, and a replay begins", func(ctx context.Context) {
			r.produce(0, event{key: 1, value: `{"new":1}`, width: 1})
			want[2] = r.produce(0, event{key: 2, value: `{"new":2}`, width: 1}).id
			earlier := r.produce(0, event{key: 4, value: `{"old":4,"new":3}`, isHeld: true})
			r.produce(0, event{key: 3, value: `{"new":3}`, width: 1})
			later := r.produce(0, event{key: 3, value: `{"old":3,"new":4}`, isHeld: true})
			require.NoError(w.T, r.append(ctx, ingestionSource, []*event{earlier, later}, nil))
			want[3], want[4] = later.id, earlier.id
			want[5] = r.produce(0, event{key: 5, value: `{"new":5}`, width: 1, leadMs: 1000}).id + 1
			r.overwrite(event{key: 5})
			want[6] = int64(len(r.events))
			r.overwrite(event{key: 6})
			r.produce(0, event{key: 6, value: `{"new":6}`, width: 1, leadMs: 1000})
			r.node.Jump(2 * time.Second)
			r.keyPaths = []string{"new"}
			r.unrecordedUntilMs = math.MaxInt64
			r.width = 1
			r.begin()
			require.NoError(w.T, r.attempt(ctx))
		})
		want[1] = int64(len(r.events))
		w.Step("A", "replays", process{r, w, "A"}.replay)
		w.Step("W", "writes the first key", func(context.Context) { r.overwrite(event{key: 1}) })
		w.Step("B", "replays", process{r, w, "B"}.replay)
		w.Settle()
		w.Prepare("the replay ends", func(ctx context.Context) {
			require.NoError(w.T, r.attempt(ctx))
			if got := r.rows(); !maps.Equal(want, got) {
				w.Failf("the keys have the events %v, and not %v", got, want)
			}
			isStored := map[int64]bool{}
			r.scan(flightrpc.Scan{Offset: new(int64)}, func(_, id int64, change byte, _ uint64) {
				if change != arrowbatch.UpdateBefore && isStored[id] {
					w.Failf("event %d is stored twice", id)
				}
				isStored[id] = true
			})
			if counted := r.state.Moved + r.state.Skipped + r.state.Kept; counted < 4 {
				w.Failf("only %d of 4 records are counted", counted)
			}
		})
	})
}
