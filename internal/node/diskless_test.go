package node_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/vfs/memfs"
)

// send produces one record in the open transaction of u, or in a new one.
func (u *topicUser) send(begin bool, value string) {
	if begin {
		require.NoError(u.t, u.client.BeginTransaction())
	}
	require.NoError(u.t, u.client.ProduceSync(u.ctx, &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
}

func TestGroupsAndOpenTransactionsOutliveEveryDiskOfACluster(t *testing.T) {
	machines := nodetest.Storage("object").NewCluster(t, 3)
	var addrs []string
	for _, m := range machines {
		m.Config.Groups.OffsetsPartitions, m.Config.Transactions.Partitions = 3, 3
		m.Start()
		addrs = append(addrs, m.Addr())
	}
	connect := func(options ...kgo.Opt) *topicUser {
		backoff := kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })
		return newTopicUser(t, addrs[0], append(options, kgo.SeedBrokers(addrs...), kgo.RequestRetries(10_000), backoff)...)
	}
	u := connect(kgo.TransactionalID("x"), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, u.create("t", 1))
	require.NoError(t, u.admin.CommitAllOffsets(u.ctx, "g", kadm.OffsetsList{{Topic: "t", At: 7}}.Offsets()))
	u.send(true, "aborted")
	require.NoError(t, u.client.EndTransaction(u.ctx, kgo.TryAbort))
	u.send(true, "before")

	for _, m := range machines {
		m.CutPower(nodetest.Cut{})
	}
	for _, m := range machines {
		m.FS = memfs.New()
		m.Start()
	}
	u.await(u.admin.ListEndOffsets, "t", 3)
	u.await(u.admin.ListCommittedOffsets, "t", 2)
	require.EqualValues(t, 7, committedOffset(t, u.admin, "g", "t", 0))
	u.send(false, "after")
	require.NoError(t, u.client.EndTransaction(u.ctx, kgo.TryCommit))

	reader := connect(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	require.Equal(t, []string{"before", "after"}, reader.poll(2))
}

func TestTransactionsAndRebalancesDoNotWaitForTheBatchInterval(t *testing.T) {
	m := nodetest.Storage("object").New(t)
	m.Config.Groups.OffsetsPartitions, m.Config.Transactions.Partitions = 1, 1
	m.Config.Groups.InitialRebalanceDelay = -1
	m.Config.Streams.WALBatchInterval, m.Config.Streams.WALBlockedInterval = time.Hour, time.Millisecond
	m.Start()
	u := newTopicUser(t, m.Addr(), kgo.TransactionalID("source"))
	require.NoError(t, u.create("t", 1))
	u.send(true, "a")
	require.NoError(t, u.client.EndTransaction(u.ctx, kgo.TryCommit))

	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(m.Addr()), kgo.TransactionalID("copier"), kgo.ConsumerGroup("g"),
		kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	require.NoError(t, err)
	defer session.Close()
	for range 2 {
		fetches := session.PollFetches(u.ctx)
		require.NoError(t, fetches.Err())
		require.NoError(t, session.Begin())
		require.NoError(t, session.ProduceSync(u.ctx, &kgo.Record{Topic: "t", Value: fetches.Records()[0].Value}).FirstErr())
		committed, err := session.End(u.ctx, kgo.TryCommit)
		require.NoError(t, err)
		require.True(t, committed)
	}
}

func TestSmallFetchesAdvanceEveryBackloggedObjectPartition(t *testing.T) {
	const partitions, backlog = 8, 20
	m := nodetest.Storage("object").New(t)
	m.Start()
	u := newTopicUser(t, m.Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(1024),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, u.create("t", partitions))
	var records []*kgo.Record
	starts := map[int32]kgo.Offset{}
	for i := range int32(partitions * backlog) {
		records = append(records, &kgo.Record{Topic: "t", Partition: i % partitions, Value: make([]byte, 600)})
		starts[i%partitions] = kgo.NewOffset().At(0)
	}
	require.NoError(t, u.client.ProduceSync(u.ctx, records...).FirstErr())

	reader := newTopicUser(t, m.Addr(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": starts}), kgo.FetchMaxBytes(1024))
	read := map[int32]int{}
	for len(read) < partitions {
		fetches := reader.client.PollFetches(u.ctx)
		require.NoError(t, fetches.Err())
		for _, r := range fetches.Records() {
			read[r.Partition]++
			require.Less(t, read[r.Partition], backlog, "a partition was read to its end before another began: %v", read)
		}
	}
}
