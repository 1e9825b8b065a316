package placement_test

import (
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/movestate"
)

const minFence, maxFence = 10 * time.Second, time.Minute

func TestOnlyReportsOfTheCurrentEpochTableAndFenceCount(t *testing.T) {
	view, id := meta.Empty(), meta.TopicID{1}
	apply := func(commands ...meta.Command) {
		var results []meta.Result
		view, results = view.Apply(view.Index()+1, meta.Entry{Commands: commands})
		for _, r := range results {
			require.NoError(t, r.Err())
		}
	}
	fieldID := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64, Metadata: fieldID}}, nil)
	create := meta.CreateTable{Name: meta.TopicTableName(id), Buckets: 2, Options: []byte("{}"), Schema: arrowbatch.EncodeSchema(schema)}
	apply(meta.RegisterNode{Node: 1, ExpectedEpoch: -1}, meta.AnnounceLevel{Node: 1, Level: meta.LevelRelease040},
		meta.RaiseLevel{Level: meta.LevelRelease040, Nodes: []int32{1}},
		meta.CreateTopic{ID: id, Name: "orders", Partitions: 2}, movestate.Move{Topic: id}.Save(), create)
	progress := func() movestate.Progress {
		topic, _ := view.TopicByID(id)
		move, _ := movestate.Get(view, id)
		found := movestate.ProgressOf(view, topic, move)
		found.Table = nil
		return found
	}
	require.Equal(t, movestate.Progress{Unreported: 2}, progress())

	move, _ := movestate.Get(view, id)
	table, _ := view.Table(create.Name)
	apply(movestate.Report{Node: 1, Move: move.Version, Table: table.ID, Problem: "slow", Partitions: []movestate.Partition{
		{Index: 0, Copied: 5, Total: 5, Ready: true}, {Index: 1, Copied: 1, Total: 9},
	}}.Save(id))
	require.Equal(t, movestate.Progress{Copied: 6, Total: 14, Ready: 1, Problems: []string{"node 1: slow"}}, progress())
	move.Fenced = true
	apply(move.Save())
	require.Zero(t, progress().Ready, "keeping up is not being complete")
	apply(meta.RaiseLeaderEpochs{Node: 1, NodeEpoch: 1, Topics: []meta.TopicPartitions{{ID: id, Partitions: []int32{0}}}})
	require.Equal(t, movestate.Progress{Copied: 1, Total: 9, Unreported: 1, Problems: []string{"node 1: slow"}}, progress())
	apply(meta.DropTable{Table: table.ID}, create)
	require.Equal(t, movestate.Progress{Unreported: 2}, progress())
	move, _ = movestate.Get(view, id)
	move.Fenced = false
	move.Lifted = 1
	apply(move.Save())
	require.Contains(t, progress().Problems[0], "tried again")

	require.Empty(t, movestate.Leftovers(view))
	apply(meta.DeleteTopic{ID: id})
	apply(movestate.Leftovers(view)...)
	apply(movestate.Leftovers(view)...)
	for key := range view.List("moves/") {
		t.Error("left:", key)
	}
}

func TestAFenceIsLiftedWhenItLastsAndProducersThenGetTheirTurn(t *testing.T) {
	require.Equal(t, movestate.Wait, movestate.Move{}.Next(false, time.Hour))
	require.Equal(t, movestate.Fence, movestate.Move{}.Next(true, 0))
	require.Equal(t, movestate.Wait, movestate.Move{Fenced: true}.Next(false, minFence-1))
	require.Equal(t, movestate.Switch, movestate.Move{Fenced: true}.Next(true, time.Hour))
	require.Equal(t, movestate.Lift, movestate.Move{Fenced: true}.Next(false, minFence))
	require.Equal(t, movestate.Wait, movestate.Move{Lifted: 1}.Next(true, minFence))
	require.Equal(t, movestate.Fence, movestate.Move{Lifted: 1}.Next(true, 2*minFence))
	require.Equal(t, movestate.Lift, movestate.Move{Fenced: true, Lifted: 100}.Next(false, maxFence))
}
