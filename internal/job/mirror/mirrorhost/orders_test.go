package mirrorhost

import (
	"context"
	"iter"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/assignor"
	"github.com/tidemark-io/tidemark/internal/engine/group/sharegroup"
	"github.com/tidemark-io/tidemark/internal/engine/partition/rewind"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/job/mirror/mirrorstate"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/rewindstate"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
)

// The share group is at offset 20 of a log that ends at 10. No leader stores a position, as when its first store fails.
func TestEveryOrderOfAForcedPromotionsRewindAndAnElection(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		log, err := meta.Open(w.T.Context(), metadata.Join(), meta.Options{})
		require.NoError(w.T, err)
		w.Cleanup(func() { _ = log.Close() })
		promoted := &mirrorstate.Topic{ID: meta.TopicID{1}, Ends: []int64{10}}
		require.NoError(w.T, log.DoAll(w.T.Context(),
			meta.RegisterNode{Node: 1, ExpectedEpoch: -1, Incarnation: [16]byte{1}},
			meta.AnnounceLevel{Node: 1, Incarnation: [16]byte{1}, Level: meta.NewestLevel},
			meta.RaiseLevel{Level: meta.NewestLevel, Nodes: []int32{1}},
			meta.CreateTopic{ID: promoted.ID, Name: "t", Partitions: 1},
		))
		topic := func() *meta.Topic {
			found, _ := log.View().TopicByID(promoted.ID)
			return found
		}
		id := assignor.Partition{Topic: promoted.ID}
		group := sharegroup.New(sharegroup.Host{
			Catalog: oneTopic{Name: "t", ID: id.Topic, Partitions: 1}, NewToken: func() int32 { return 1 }, Append: func(sharegroup.Record) {},
			Rewinds: func(assignor.Partition) rewind.History { return rewindstate.Of(log.View(), topic(), 0) },
		})
		group.Reset(id, 20)
		load := func() int64 {
			state, _, err := group.Load(id, topic().LeaderEpoch(0))
			require.NoError(w.T, err)
			return state.Next
		}

		manager := w.OpenLog("A", metadata)
		w.Step("A", "rewinds the topic", func(ctx context.Context) { _ = rewindAtEnds(ctx, manager, promoted, 1) }) // the next attempt repeats it
		w.Step("B", "is elected, and loads the share group", func(ctx context.Context) {
			require.NoError(w.T, log.CatchUp(ctx))
			require.NoError(w.T, log.DoAll(ctx, meta.RaiseLeaderEpochsTo{ID: promoted.ID, Epoch: topic().LeaderEpoch(0) + 1}))
			load()
		})
		w.Settle()
		w.Prepare("the next attempt succeeds", func(ctx context.Context) {
			require.NoError(w.T, log.CatchUp(ctx))
			require.NoError(w.T, rewindAtEnds(ctx, log, promoted, 2))
		})
		if next := load(); next != 10 {
			w.Failf("the share group goes on at offset %d", next)
		}
	})
}

// The share group is at offset 20 of a log that ends at 10. The leader's first store fails, so only the loads move the group.
func TestEveryOrderOfAnObjectTopicsRewindAndALoadAtALaggingCoordinator(t *testing.T) {
	orders.Explore(t, orders.Bound{Faults: 2}, func(w *orders.World) {
		log, err := meta.Open(w.T.Context(), metatest.NewMemory("test").Join(), meta.Options{})
		require.NoError(w.T, err)
		w.Cleanup(func() { _ = log.Close() })
		promoted := &mirrorstate.Topic{ID: meta.TopicID{1}, Ends: []int64{10}}
		column := arrow.Field{Name: "id", Type: arrow.PrimitiveTypes.Int64, Metadata: arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})}
		schema := arrowbatch.EncodeSchema(arrow.NewSchema([]arrow.Field{column}, nil))
		require.NoError(w.T, log.DoAll(w.T.Context(),
			meta.RegisterNode{Node: 1, ExpectedEpoch: -1, Incarnation: [16]byte{1}},
			meta.AnnounceLevel{Node: 1, Incarnation: [16]byte{1}, Level: meta.NewestLevel},
			meta.RaiseLevel{Level: meta.NewestLevel, Nodes: []int32{1}},
		))
		require.NoError(w.T, log.DoAll(w.T.Context(),
			meta.CreateTopic{ID: promoted.ID, Name: "t", Partitions: 1, Configs: map[string]string{"tidemark.storage": "object"}},
			meta.CreateTable{Name: meta.TopicTableName(promoted.ID), Buckets: 1, Options: []byte("{}"), Schema: schema},
		))
		known := log.View() // to the coordinator
		history := func(assignor.Partition) rewind.History {
			topic, _ := known.TopicByID(promoted.ID)
			return rewindstate.Of(known, topic, 0)
		}
		id := assignor.Partition{Topic: promoted.ID}
		group := sharegroup.New(sharegroup.Host{
			Catalog: oneTopic{Name: "t", ID: id.Topic, Partitions: 1}, NewToken: func() int32 { return 1 }, Append: func(sharegroup.Record) {},
			Rewinds: history,
		})
		group.Reset(id, 20)
		next := int64(-1)
		load := func(context.Context) {
			table, _ := log.View().ObjectTopicTable(promoted.ID)
			bucket, _ := log.View().Bucket(meta.BucketID{Table: table.ID, Partition: meta.NoPartition})
			if epoch := int32(bucket.LeaderEpoch); history(id).IsCompleteFor(epoch) {
				state, _, err := group.Load(id, epoch)
				require.NoError(w.T, err)
				next = state.Next
			}
		}

		w.Prepare("the promotion rewinds the topic", func(ctx context.Context) { require.NoError(w.T, rewindAtEnds(ctx, log, promoted, 1)) })
		w.Step("A", "reads the metadata as the coordinator", func(ctx context.Context) {
			read := orders.Request{Process: "A", Operation: "read", Kinds: []orders.Kind{orders.Delay}, Apply: func() { known = log.View() }}
			require.NoError(w.T, w.Call(ctx, read))
		})
		w.Step("B", "loads the share group", load)
		w.Settle()
		w.Prepare("the leader loads it again", load)
		if next != 10 {
			w.Failf("the share group goes on at offset %d", next)
		}
	})
}

type oneTopic assignor.Topic

func (t oneTopic) ByName(name string) (assignor.Topic, bool) {
	return assignor.Topic(t), name == t.Name
}
func (t oneTopic) NameOf(id [16]byte) (string, bool) { return t.Name, id == t.ID }
func (t oneTopic) Names() iter.Seq[string]           { return slices.Values([]string{t.Name}) }
