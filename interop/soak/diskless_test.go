package soak

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/tidemark-io/tidemark/interop/etcdserver"
)

var disklessSettings = []string{
	"--store.shared", "--topic-default=tidemark.storage=object", "--topic-default=segment.ms=500", "--topic-default=delete.retention.ms=500",
	"--log.cleaner.backoff.ms=1000", "--offsets.topic.num.partitions=2", "--transaction.state.log.num.partitions=2",
}

func TestCompactedAndInternalTopicsLevelOffInTheStoreAndInEtcd(t *testing.T) {
	t.Parallel()
	etcd, err := etcdserver.Start(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(etcd.Close)
	metaURL := "--meta-url=etcd://" + etcd.Addr() + "/soak"
	s := start(t, slices.Concat(settings, disklessSettings, []string{metaURL}))
	s.run([]workload{transactions}, []gauge{
		{"store bytes", 0, storeBytes},
		{"store objects", 20, storeObjects},
		{"bytes of the compacted topic", 0, topicBytes("keyed")},
		{"bytes of __consumer_offsets", 0, topicBytes("__consumer_offsets")},
		{"bytes of __transaction_state", 0, topicBytes("__transaction_state")},
		{"metadata bytes", 1 << 10, func(s *soak) float64 { return s.backupBytes(metaURL) }},
		{"keys in etcd", 2 * 1024, etcdKeys(t, etcd.Addr())}, // the entries of two snapshot intervals are kept
	})
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		assert.Empty(t, s.objectsWithRows(), "objects that hold compacted records")
	}, patience, time.Second)
	require.NotContains(t, s.server.Output(), "ERROR")
}

// transactions writes new keys and deletes old ones, with an offset in each transaction. Every other one is aborted.
func transactions(s *soak) writer {
	_, err := kadm.NewClient(s.kafka).CreateTopic(s.ctx, 2, 1, map[string]*string{"cleanup.policy": new("compact")}, "keyed")
	require.NoError(s, err)
	client, err := kgo.NewClient(kgo.SeedBrokers(s.server.Addr()), kgo.TransactionalID("soak"), kgo.DefaultProduceTopic("keyed"),
		kgo.MaxVersions(kversion.V4_0_0()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(s, err)
	s.Cleanup(client.Close)
	transact := func(n int, values bool, end kgo.TransactionEndTry) error {
		var records []*kgo.Record
		for i := range rowsPerRound {
			records = append(records, &kgo.Record{Key: fmt.Append(nil, n-liveRounds, "-", i)})
			if values {
				records = append(records, kgo.KeyStringRecord(fmt.Sprint(n, "-", i), payload()))
			}
		}
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		if err := client.ProduceSync(s.ctx, records...).FirstErr(); err != nil {
			return err
		}
		if err := s.commitOffset(client, int64(n)); err != nil {
			return err
		}
		return client.EndTransaction(s.ctx, end)
	}
	written := 0
	return writer{
		write: func(round int) error {
			if round%4 != 0 { // a transaction takes several PUTs in turn
				return nil
			}
			written++
			return transact(written, true, written%2 == 0)
		},
		finish: func(int) error {
			// The last tombstones are too few for the dirty ratio.
			lag := []kadm.AlterConfig{{Name: "max.compaction.lag.ms", Value: new("500")}}
			_, err := kadm.NewClient(s.kafka).AlterTopicConfigs(s.ctx, lag, "keyed")
			for n := written + 1; n <= written+liveRounds && err == nil; n++ {
				err = transact(n, false, kgo.TryCommit)
			}
			return err
		},
	}
}

// commitOffset adds an offset to the client's transaction.
func (s *soak) commitOffset(client *kgo.Client, offset int64) error {
	producer, epoch, err := client.ProducerID(s.ctx)
	if err != nil {
		return err
	}
	committed, err := (&kmsg.TxnOffsetCommitRequest{
		TransactionalID: "soak", Group: "soak", ProducerID: producer, ProducerEpoch: epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{
			Topic: "keyed", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}},
		}},
	}).RequestWith(s.ctx, client)
	if err == nil && committed.Topics[0].Partitions[0].ErrorCode != 0 {
		err = fmt.Errorf("committing an offset: error code %d", committed.Topics[0].Partitions[0].ErrorCode)
	}
	return err
}

// topicBytes reads the size of an object topic's partitions, which is what a new leader of an internal topic loads.
func topicBytes(topic string) func(*soak) float64 {
	return func(s *soak) (sum float64) {
		for name, value := range s.metrics() {
			if strings.HasPrefix(name, "tidemark_partition_size_bytes{") && strings.Contains(name, `topic="`+topic+`"`) {
				sum += value
			}
		}
		require.Positive(s, sum, topic)
		return sum
	}
}

func etcdKeys(t *testing.T, addr string) func(*soak) float64 {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Logger: zap.NewNop()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	return func(s *soak) float64 {
		all, err := client.Get(s.ctx, "/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		require.NoError(s, err)
		return float64(all.Count)
	}
}
