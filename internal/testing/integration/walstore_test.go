package integration

import (
	"context"
	"crypto/rand"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/fakes3"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func TestWALStore_TheLedgerSurvivesANodesLossOfEitherStore(t *testing.T) {
	sweep.OnlyWhole(t)
	simulation.Run(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		data, wal := fakes3.New(fakes3.Options{}), fakes3.New(fakes3.Options{Directory: true})
		var nodes []*tableFixture
		var ways [][]*fakes3.Server
		for range 3 { // before the nodes, so that they outlive them
			ways = append(ways, []*fakes3.Server{data.Another().Start(t), wal.Another().Start(t)})
		}
		var addrs []string
		for i, m := range nodetest.NewCluster(t, 3) {
			m.Config.Store, m.Config.WALStore = ways[i][0].StoreURL(), ways[i][1].StoreURL()
			m.Config.Cluster.SessionTimeout = 5 * time.Second
			nodes = append(nodes, startTablesOn(t, m))
			addrs = append(addrs, nodes[i].address)
		}
		load, err := ledger.StartTables(ctx, ledger.TableOptions{
			Addrs: addrs, Table: "t", Buckets: 3, Writers: 1, Pace: 250 * time.Millisecond, Dial: []grpc.DialOption{flightDialer},
		})
		require.NoError(t, err)
		defer load.Stop()
		for i, way := range []*fakes3.Server{ways[0][0], ways[1][1]} {
			require.NoError(t, load.WaitAcks(ctx, 10))
			way.Refuse(fakes3.Gateway(http.StatusBadGateway))
			<-time.After(20 * time.Second)
			_, report := readiness(t, nodes[i].machine)
			require.Contains(t, report, "cannot reach the object store")
			require.NoError(t, load.WaitAcks(ctx, 10))
			way.Refuse(nil)
			<-time.After(10 * time.Second)
		}
		nodes[2].machine.CutPower(nodetest.Cut{})
		require.NoError(t, load.WaitAcks(ctx, 10))
		nodes[2].machine.Start()
		require.NoError(t, load.Finish(ctx))
	})
}

// produceToTwoStores sends records of 1 KiB to one partition, with 5 ms to the WAL store and 40 ms to the data store. It returns the
// median time to an acknowledgement, and the bytes a second. Computing takes no time in a simulation.
func produceToTwoStores(t *testing.T, interval, pause time.Duration, options ...kgo.Opt) (median time.Duration, rate float64) {
	const records, recordBytes = 3000, 1024
	data, wal := fakes3.New(fakes3.Options{}).Start(t), fakes3.New(fakes3.Options{Directory: true}).Start(t)
	m := nodetest.New(t)
	m.Config.Store, m.Config.WALStore, m.Config.Streams.WALBatchInterval = data.StoreURL(), wal.StoreURL(), interval
	m.Start()
	client, err := newKafkaClient(append(options, kgo.SeedBrokers(m.Addr()), kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(5*time.Millisecond))...)
	require.NoError(t, err)
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(t.Context(), 1, -1, map[string]*string{"tidemark.storage": new("object")}, "t")
	require.NoError(t, err)
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{}).FirstErr())
	// The creation holds a mutex during its requests, and virtual time would stand still.
	data.SetDelay(40 * time.Millisecond)
	wal.SetDelay(5 * time.Millisecond)
	defer data.SetDelay(0)
	defer wal.SetDelay(0)

	latencies, began := make([]time.Duration, records), time.Now()
	var pending sync.WaitGroup
	for i := range latencies {
		value, sent := make([]byte, recordBytes), time.Now()
		_, _ = rand.Read(value)
		pending.Add(1)
		client.Produce(t.Context(), &kgo.Record{Value: value}, func(_ *kgo.Record, err error) {
			defer pending.Done()
			if err != nil {
				t.Error(err)
			}
			latencies[i] = time.Since(sent)
		})
		<-time.After(pause)
	}
	pending.Wait()
	slices.Sort(latencies)
	median, rate = latencies[records/2], records*recordBytes/time.Since(began).Seconds()
	t.Logf("median %v, %.1f MB/s", median, rate/1e6)
	return median, rate
}

func TestWALStore_AnAppendWaitsOnlyForTheWALStore(t *testing.T) {
	sweep.OnlyWhole(t)
	simulation.Run(t, func(t *testing.T) {
		median, _ := produceToTwoStores(t, 5*time.Millisecond, time.Second/5000)
		require.LessOrEqual(t, median, 15*time.Millisecond)
	})
}

// Java's producer has such batches, and five of them in flight.
func TestWALStore_SmallBatchesToOnePartitionGetItsPace(t *testing.T) {
	sweep.OnlyWhole(t)
	simulation.Run(t, func(t *testing.T) {
		_, rate := produceToTwoStores(t, time.Millisecond, 0, kgo.ProducerBatchMaxBytes(16<<10))
		require.Greater(t, rate, 8e6)
	})
}
