package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// zoneMember is a consumer of the consumer protocol in one zone.
type zoneMember struct {
	client *kgo.Client
	mu     sync.Mutex
	owned  map[int32]bool
}

func (f *fixture) zoneMember(zone, topic string) *zoneMember {
	m := &zoneMember{owned: map[int32]bool{}}
	change := func(owns bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			m.mu.Lock()
			defer m.mu.Unlock()
			for _, p := range partitions[topic] {
				m.owned[p] = owns
			}
		}
	}
	m.client = f.client(kgo.Rack(zone), kgo.ConsumerGroup("zoned"), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer(),
		kgo.OnPartitionsAssigned(change(true)), kgo.OnPartitionsRevoked(change(false)))
	return m
}

func (m *zoneMember) partitions() []int32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.owned)), func(p int32) bool { return !m.owned[p] })
}

func TestClientsOfObjectTopicsStayInTheirZonesAndUntunedOnesAreNamed(t *testing.T) {
	f := prepare(t, Options{Store: true, Racks: true}).startAll()
	f.cli("", "topic", "create", "clicks", "--partitions", "12", "--config", "tidemark.storage=object")
	members := map[int32]*zoneMember{}
	for _, n := range f.Nodes {
		members[n.ID] = f.zoneMember(fmt.Sprint("zone-", n.ID), "clicks")
	}
	require.Eventually(t, func() bool {
		metadata, _ := f.admin.Metadata(f.ctx, "clicks")
		led := map[int32][]int32{}
		for _, p := range metadata.Topics["clicks"].Partitions.Sorted() {
			led[p.Leader] = append(led[p.Leader], p.Partition)
		}
		for node, m := range members {
			if len(led[node]) != 4 || !slices.Equal(led[node], m.partitions()) {
				return false
			}
		}
		return true
	}, 2*time.Minute, 100*time.Millisecond, "each consumer has the four partitions of its zone")

	leader := f.leader("clicks")
	producer := f.client(kgo.ClientID("untuned,rack=elsewhere"), kgo.DefaultProduceTopic("clicks"), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(2048), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.Eventually(t, func() bool {
		var records []*kgo.Record
		for range 50 {
			records = append(records, kgo.SliceRecord(make([]byte, 1500)))
		}
		_ = producer.ProduceSync(f.ctx, records...) // a failure shows as a missing warning
		return strings.Contains(leader.Output(), "untuned,rack=elsewhere")
	}, 2*time.Minute, time.Millisecond)
	require.Contains(t, leader.Output(), "batch.size=1000000")
	require.Regexp(t, `small batches.*untuned,rack=elsewhere.* to clicks`, f.get("http://"+leader.HTTPAddr()+"/api/v1/overview"))

	require.NotZero(t, members[leader.ID].client.PollRecords(f.ctx, 1).NumRecords())
	metrics := f.metrics(leader)
	require.Contains(t, metrics, `tidemark_kafka_zone_bytes_total{traffic="produce",zone="other"}`)
	require.Contains(t, metrics, `tidemark_kafka_zone_bytes_total{traffic="consume",zone="same"}`)
	require.Eventually(t, func() bool {
		return strings.Contains(f.metrics(leader), `tidemark_kafka_zone_bytes_total{traffic="replicate",zone="other"}`)
	}, time.Minute, 100*time.Millisecond, "the offsets topic is replicated")
}
