package streamhost

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
)

func TestEveryOrderOfTwoNodesThatSaveChangedSettings(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata, store := metatest.NewMemory("c"), mem.New()
		start := func(process string, id int32) (n *streamNode) {
			w.Prepare(process+" starts", func(ctx context.Context) {
				n = newStreamNodeOf(w.T, id, metadata, func() objstore.Store { return w.Store(process, store) })
				n.loops.end() // nothing saves in the background
				n.log.AfterPropose(n.saveProposed)
				e, err := n.Engine(ctx)
				require.NoError(w.T, err)
				write(w.T, e)
			})
			return n
		}
		change := func(ctx context.Context, n *streamNode, command meta.Command) {
			require.NoError(w.T, n.log.CatchUp(ctx))
			before, began := n.log.View().Index(), time.Now()
			require.NoError(w.T, n.log.DoAll(ctx, command))
			loaded, err := storecatalog.Load(ctx, store, "c", nil)
			require.NoError(w.T, err)
			if loaded.State.Index() <= before && time.Since(began) < urgentSaveTime {
				w.Failf("%T was acknowledged without a wait for the catalog", command)
			}
		}
		a, b := start("A", 1), start("B", 2)
		topic := meta.TopicID{1}
		require.NoError(w.T, a.log.DoAll(w.T.Context(), meta.CreateTopic{ID: topic, Name: "t", Partitions: 1}))
		created, _ := a.log.View().TopicByID(topic)
		longer := meta.SetTopicConfigs{ID: topic, ExpectedVersion: created.ConfigVersion, Configs: map[string]string{"retention.ms": "-1"}}
		w.Step("A", "raises a topic's retention", func(ctx context.Context) { change(ctx, a, longer) })
		w.Step("B", "changes the defaults", func(ctx context.Context) { change(ctx, b, meta.CasKv{Key: placement.AllNodesKey, Value: []byte("{}")}) })
		w.Settle()
	})
}
