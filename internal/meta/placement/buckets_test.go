package placement_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/placement"
)

func twoNodesWithFourBuckets(t *testing.T) *metadata {
	m := newMetadata(2, 1)
	fieldID := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64, Metadata: fieldID}}, nil)
	for _, r := range m.apply(
		meta.RegisterCoordinator{Node: 1, NodeEpoch: 1},
		meta.CreateTable{Name: "t", Buckets: 4, Options: []byte("{}"), Schema: arrowbatch.EncodeSchema(schema)},
	) {
		require.NoError(t, r.Err())
	}
	return m
}

func TestOnlyAStoppedOwnerWithANewProcessIsStarting(t *testing.T) {
	m := twoNodesWithFourBuckets(t)
	m.apply(placement.Buckets(m.State, nil)...)
	both := map[int32]meta.Live{1: {}, 2: {}}
	require.False(t, placement.OwnerIsStarting(m.State, both))
	second, _ := m.Broker(2)
	m.apply(meta.SetBrokerState{Node: 2, Epoch: second.Epoch, State: meta.BrokerStopped})
	require.True(t, placement.OwnerIsStarting(m.State, both))
	require.False(t, placement.OwnerIsStarting(m.State, map[int32]meta.Live{1: {}}))
	m.apply(placement.Buckets(m.State, nil)...)
	require.False(t, placement.OwnerIsStarting(m.State, both), "it has no buckets any more")
}

func TestBucketsLeaveANodeThatHasWithdrawnFromTheStoreEvenForADrainedOne(t *testing.T) {
	m := twoNodesWithFourBuckets(t)
	owners := func(report placement.StoreReport, drained ...int32) map[int32]int {
		m.apply(report.Command(2))
		m.apply(placement.Buckets(m.State, drained)...)
		counts := map[int32]int{}
		for _, b := range placement.AllBuckets(m.State) {
			counts[b.Node]++
		}
		return counts
	}
	require.Equal(t, map[int32]int{1: 2, 2: 2}, owners(placement.StoreReport{FailingSince: 1}), "the outage may be everyone's")
	require.Equal(t, map[int32]int{1: 4}, owners(placement.StoreReport{FailingSince: 1, Withdrawn: true}, 1))
	require.Equal(t, map[int32]int{1: 2, 2: 2}, owners(placement.StoreReport{}))
}

func TestEveryRackHasItsShareOfEveryTableAsNodesComeAndGo(t *testing.T) {
	const nodes, racks = 6, 3
	fieldID := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64, Metadata: fieldID}}, nil)
	random := rand.New(rand.NewPCG(1, 2))
	m := newMetadata(nodes, racks)
	m.apply(meta.RegisterCoordinator{Node: 1, NodeEpoch: 1})
	for round := range 60 {
		create := meta.CreateTable{
			Name: fmt.Sprint("t", round), Buckets: 1 + random.Uint32N(13), Options: []byte("{}"), Schema: arrowbatch.EncodeSchema(schema),
		}
		require.NoError(t, m.apply(create)[0].Err())
		settleBuckets(t, m, 1+random.Int32N(nodes), 1+random.Int32N(nodes))
		settleBuckets(t, m)

		load := map[int32]int{}
		inRacks := map[meta.TableID][racks]int{}
		for id, b := range placement.AllBuckets(m.State) {
			load[b.Node]++
			counts := inRacks[id.Table]
			counts[b.Node%racks]++
			inRacks[id.Table] = counts
		}
		for _, counts := range inRacks {
			require.LessOrEqual(t, slices.Max(counts[:])-slices.Min(counts[:]), 1, "round %d: %v", round, counts)
		}
		loads := slices.Collect(maps.Values(load))
		require.LessOrEqual(t, slices.Max(loads)-slices.Min(loads), 1, "round %d: %v", round, load)
	}
}

func TestATableStaysSpreadThroughRestartsOfNodes(t *testing.T) {
	const nodes = 3
	fieldID := arrow.MetadataFrom(map[string]string{"PARQUET:field_id": "1"})
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64, Metadata: fieldID}}, nil)
	for seed := range uint64(3) {
		random := rand.New(rand.NewPCG(seed, 2))
		m := newMetadata(nodes, 1)
		m.apply(meta.RegisterCoordinator{Node: 1, NodeEpoch: 1})
		for i := range 20 {
			buckets := []uint32{1, 1, 1, 2, 3, 6, 12, 50}[random.IntN(8)]
			create := meta.CreateTable{Name: fmt.Sprint("t", i), Buckets: buckets, Options: []byte("{}"), Schema: arrowbatch.EncodeSchema(schema)}
			require.NoError(t, m.apply(create)[0].Err())
			settleBuckets(t, m)
		}
		for range 10 {
			settleBuckets(t, m, 1+random.Int32N(nodes), 1+random.Int32N(nodes))
			settleBuckets(t, m)
			onNodes := map[meta.TableID][nodes]int{}
			for id, b := range placement.AllBuckets(m.State) {
				counts := onNodes[id.Table]
				counts[b.Node-1]++
				onNodes[id.Table] = counts
			}
			for _, counts := range onNodes {
				require.LessOrEqual(t, slices.Max(counts[:])-slices.Min(counts[:]), 2, "seed %d: %v", seed, counts)
			}
		}
	}
}

func settleBuckets(t *testing.T, m *metadata, drained ...int32) {
	for range 20 {
		commands := placement.Buckets(m.State, drained)
		if commands == nil {
			return
		}
		for _, r := range m.apply(commands...) {
			require.NoError(t, r.Err())
		}
	}
	t.Fatal("buckets keep moving")
}
