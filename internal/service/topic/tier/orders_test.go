package tier

import (
	"context"
	"slices"
	"testing"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore"
)

func TestEveryOrderOfAPurgeAndTieringThatBeginsAgain(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		h := newCluster(w.T).newHost()
		h.do(w.T.Context(), meta.RegisterNode{Node: 1, ExpectedEpoch: -1})
		h.do(w.T.Context(), meta.AnnounceLevel{Node: 1, Level: meta.LevelRelease090})
		h.do(w.T.Context(), meta.RaiseLevel{Level: meta.LevelRelease090, Nodes: []int32{1}})
		h.set(map[string]string{"local.retention.bytes": "-2"}) // so that the same segments are uploaded again
		h.write("ab|c|d")
		h.maintain()
		h.set(map[string]string{"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})

		options := h.manager.o
		options.Meta = orderedMetadata{cluster: h.cluster, world: w}
		options.Store = func(context.Context) (objstore.Store, error) { return w.Store("A", h.store), nil }
		former := New(options)
		w.Cleanup(former.Close)
		var uploaded []string
		w.Step("A", "deletes the objects", func(ctx context.Context) { _ = former.purge(ctx, h.View(), checkpointKey(h.log)) })
		w.StepWithoutFaults("B", "deletes them too, and uploads the segments again", func(ctx context.Context) {
			h.manager.Maintain(ctx)
			h.set(map[string]string{"remote.storage.enable": "true", "local.retention.bytes": "1"})
			h.manager.Maintain(ctx)
			uploaded = h.keys()
		})
		w.Settle()
		if kept := h.keys(); len(uploaded) != 2 || !slices.Equal(uploaded, kept) {
			w.Failf("the objects %v were uploaded, and the store has %v", uploaded, kept)
			return
		}
		if !HasCheckpoint(h.View(), topicID) {
			w.Failf("the objects %v have no checkpoint", uploaded)
			return
		}
		if text := h.text(); text != "abcd" {
			w.Failf("the log is %q", text)
		}
	})
}

// orderedMetadata is the metadata as the process A uses it.
type orderedMetadata struct {
	*cluster
	world *orders.World
}

func (m orderedMetadata) Do(ctx context.Context, command meta.Command) (meta.Result, error) {
	var result meta.Result
	err := m.world.ChangeMetadata(ctx, "A", func() (err error) {
		result, err = m.cluster.Do(context.Background(), command)
		return err
	})
	if err != nil {
		return meta.Result{}, err
	}
	return result, nil
}
