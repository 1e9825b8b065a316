package command

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
)

func TestMirrorCopiesBatchesAndOffsetsAndIsPromoted(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "orders", "-p", "2", "--config", "retention.ms=999999999")
	source.run("topic", "create", "other")
	plain, inTxn := source.client(), source.client(kgo.TransactionalID("app"))
	write(t, plain, "orders", 0, "a", "b")
	transact(t, inTxn, "orders", kgo.TryAbort, "aborted")
	transact(t, inTxn, "orders", kgo.TryCommit, "c")
	source.commit("g", "orders", 1)

	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "ord.*")
	target.awaitEnd(mirrorapi.Mirroring, 6)
	require.Equal(t, source.batches("orders", 0), target.batches("orders", 0))
	configs, err := target.admin().DescribeTopicConfigs(within(t), "orders")
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == "retention.ms" && c.MaybeValue() == "999999999" }))
	require.NotContains(t, target.run("topic", "list").Out, "other")
	require.Regexp(t, `orders +mirroring +2 +6 +0 +100% +0s`, target.run("mirror", "describe", "m").Out)
	require.Regexp(t, `m +mirroring`, target.run("mirror", "list").Out)
	target.fails("read-only topics", "mirror", "delete", "m")

	refused := target.client().ProduceSync(within(t), &kgo.Record{Topic: "orders"}).FirstErr()
	require.ErrorIs(t, refused, kerr.PolicyViolation)
	target.fails("mirror", "topic", "alter", "orders", "--partitions", "5")

	target.CutPower(nodetest.Cut{Seed: 1})
	write(t, plain, "orders", 0, "d")
	source.run("topic", "create", "orders2")
	_, err = source.admin().UpdatePartitions(within(t), 3, "orders")
	require.NoError(t, err)
	write(t, source.client(), "orders", 2, "third")
	source.commit("g", "orders", 6)
	target.Start()

	require.Equal(t, "promoted orders\npromoted orders2\n", target.run("mirror", "promote", "m").Out)
	write(t, target.client(), "orders", 0, "e") // after three markers, since both clusters take their producer ids from the clock
	write(t, target.client(), "orders", 2, "fourth")
	require.Equal(t, []string{"0=a", "1=b", "4=c", "6=d", "10=e"}, target.readUntil("orders", kgo.NewOffset().AtStart(), "e"))
	committed := target.committed("g", "orders")
	require.EqualValues(t, 6, committed.At)

	target.run("topic", "alter", "orders2", "--partitions", "5")
	target.run("mirror", "delete", "m")
	for _, epoch := range []int32{0, 3, committed.LeaderEpoch} { // a client validates a position of the source's
		require.Equal(t, []string{"6=d", "10=e"}, target.readUntil("orders", kgo.NewOffset().At(6).WithEpoch(epoch), "e"))
	}
}

func TestPromotionWaitsForOpenTransactionsAndForceAbortsThem(t *testing.T) {
	t.Parallel()
	// At the same time, both clusters give their first producer the same id. The source's has the higher epoch.
	now := time.Now()
	from, to := nodetest.New(t), nodetest.New(t)
	from.Meta = metatest.NewMemory("source")
	from.Config.Now = func() time.Time { return now }
	to.Config.Now = from.Config.Now
	source, target := newMirrorSide(t, from), newMirrorSide(t, to)
	target.run("topic", "create", "own")
	ours := target.client(kgo.TransactionalID("ours"))
	transact(t, ours, "own", kgo.TryCommit, "x")
	source.run("topic", "create", "orders")
	theirs := source.client(kgo.TransactionalID("theirs"))
	for _, value := range []string{"a", "b", "c"} {
		transact(t, theirs, "orders", kgo.TryCommit, value)
	}
	require.NoError(t, theirs.BeginTransaction())
	write(t, theirs, "orders", 0, "open")
	ourID, _, _ := ours.ProducerID(within(t))
	theirID, _, _ := theirs.ProducerID(within(t))
	require.Equal(t, ourID, theirID)

	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
	target.awaitEnd(mirrorapi.Mirroring, 7)
	target.fails("open transaction", "mirror", "promote", "m", "--timeout", "0s")
	source.Stop()
	require.Regexp(t, "orders-0: .* from offset 7 on is missing.*aborted: 1", target.run("mirror", "promote", "m", "--force").Err)

	target.CutPower(nodetest.Cut{Seed: 2})
	target.Start()
	transact(t, ours, "orders", kgo.TryCommit, "d")
	require.Equal(t, []string{"0=a", "2=b", "4=c", "8=d"}, target.readUntil("orders", kgo.NewOffset().AtStart(), "d"))
}

func TestMirrorPausesAPartitionThatTheSourceNoLongerContinues(t *testing.T) {
	t.Parallel()
	for reason, change := range map[string]func(mirrorSide){
		"deleted offsets 2 to 2 before": func(source mirrorSide) {
			write(source.t, source.client(), "orders", 0, "c", "d")
			var offsets kadm.Offsets
			offsets.AddOffset("orders", 0, 3, -1)
			_, err := source.admin().DeleteRecords(within(source.t), offsets)
			require.NoError(source.t, err)
		},
		"re-created in the source": func(source mirrorSide) {
			_, err := source.admin().DeleteTopic(within(source.t), "orders")
			require.NoError(source.t, err)
			source.run("topic", "create", "orders")
			write(source.t, source.client(), "orders", 0, "x", "y", "z")
		},
		"ends at offset 0": func(source mirrorSide) {
			source.CutPower(nodetest.Cut{Seed: 1})
			source.Start()
		},
		"other records at offset 1": func(source mirrorSide) {
			source.CutPower(nodetest.Cut{Seed: 1})
			source.Start()
			write(source.t, source.client(), "orders", 0, "x", "y", "z")
		},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			source, target := newMirrorPair(t)
			source.run("topic", "create", "orders", "--config", "tidemark.flush=os")
			write(t, source.client(), "orders", 0, "a", "b")
			target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
			target.awaitEnd(mirrorapi.Mirroring, 2)
			target.run("mirror", "pause", "m")
			target.Stop() // no fetch is under way after this
			change(source)
			target.Start()
			target.run("mirror", "resume", "m")
			target.await(func(c *assert.CollectT, m mirrorapi.Mirror) {
				require.Contains(c, m.Mirrored[0].Partitions[0].Reason, reason)
			})
			target.awaitEnd(mirrorapi.Paused, 2)
			target.fails(reason, "mirror", "promote", "m")
		})
	}
}

func TestMirrorLeavesTopicsAndActiveGroupsOfThisClusterAlone(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	for _, side := range []mirrorSide{source, target} {
		side.run("topic", "create", "taken")
	}
	source.run("topic", "create", "orders")
	write(t, source.client(), "orders", 0, "a", "b")
	source.commit("busy", "orders", 2)
	write(t, target.client(), "taken", 0, "ours")
	member := target.client(kgo.ConsumerGroup("busy"), kgo.ConsumeTopics("taken"))
	require.NoError(t, member.PollFetches(within(t)).Err())

	target.fails("cannot mirror itself", "mirror", "create", "m", "--from", target.Addr(), "--topics", ".*")
	target.fails("invalid regular expression", "mirror", "create", "m", "--from", source.Addr(), "--topics", "*")
	require.Contains(t, target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", ".*").Err, `"taken" is not mirrored`)
	target.fails("exists", "mirror", "create", "m", "--from", source.Addr(), "--topics", ".*")
	require.Contains(t, target.run("mirror", "promote", "m").Err, `group "busy" has members here`)
	require.Zero(t, target.committed("busy", "orders"))
	require.Equal(t, []string{"0=ours"}, target.readUntil("taken", kgo.NewOffset().AtStart(), "ours"))
}

func TestMirrorInAClusterSurvivesTheLossOfItsLeader(t *testing.T) {
	t.Parallel()
	source, err := kfake.NewCluster(kfake.NumBrokers(3), kfake.SeedTopics(1, "orders"))
	require.NoError(t, err)
	t.Cleanup(source.Close)
	producer := connectTo(t, source.ListenAddrs()[0], manual(), kgo.ManualFlushing())
	var want []string
	produce := func(n int) { // one batch
		for range n {
			producer.Produce(within(t), &kgo.Record{Topic: "orders", Value: fmt.Append(nil, "v", len(want))}, nil)
			want = append(want, fmt.Sprintf("%d=v%[1]d", len(want)))
		}
		require.NoError(t, producer.Flush(within(t)))
	}
	trim := func(offset int64) {
		var offsets kadm.Offsets
		offsets.AddOffset("orders", 0, offset, -1)
		_, err := kadm.NewClient(producer).DeleteRecords(within(t), offsets)
		require.NoError(t, err)
	}
	produce(10)
	trim(4) // inside the batch

	var nodes []mirrorSide
	for _, m := range nodetest.NewCluster(t, 3) {
		m.Config.DefaultReplicationFactor = 3
		nodes = append(nodes, newMirrorSide(t, m))
	}
	nodes[2].run("mirror", "create", "m", "--from", source.ListenAddrs()[0], "--topics", "orders")
	nodes[1].awaitEnd(mirrorapi.Mirroring, 10)
	require.Equal(t, want[4:], nodes[0].readUntil("orders", kgo.NewOffset().AtStart(), "v9"))

	topics, err := nodes[0].admin().ListTopics(within(t), "orders")
	require.NoError(t, err)
	leader := topics["orders"].Partitions[0].Leader - 1
	survivor := nodes[(leader+1)%3]
	nodes[leader].CutPower(nodetest.Cut{Seed: 3})
	produce(5)
	require.NoError(t, source.MoveTopicPartition("orders", 0, (source.LeaderFor("orders", 0)+1)%3))
	produce(5)
	survivor.awaitEnd(mirrorapi.Mirroring, 20)
	trim(12)
	admin := survivor.admin()
	survivor.eventually(func(c *assert.CollectT) {
		starts, err := admin.ListStartOffsets(within(t), "orders")
		require.NoError(c, err)
		require.EqualValues(c, 12, starts["orders"][0].Offset)
	})
	nodes[leader].Start()

	nodes[2].run("mirror", "promote", "m", "orders")
	write(t, survivor.client(), "orders", 0, "own")
	read := survivor.readUntil("orders", kgo.NewOffset().AtStart(), "own")
	require.Equal(t, want[12:], read[:len(read)-1])
	survivor.eventually(func(c *assert.CollectT) {
		topics, err := nodes[leader].admin().ListTopics(within(t), "orders")
		require.NoError(c, err)
		require.Len(c, topics["orders"].Partitions[0].ISR, 3)
	})
}

func TestMirrorKeepsTheGapsOfACompactedTopicThroughAPowerCut(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.Stop()
	source.Config.Cleaner.Backoff = 10 * time.Millisecond
	source.Start()
	source.run("topic", "create", "state", "--config", "cleanup.policy=compact", "--config", "segment.ms=1",
		"--config", "min.cleanable.dirty.ratio=0")
	producer, began := source.client(), time.Now().Add(-time.Minute)
	for i, key := range strings.Split("aabacbcd", "") {
		r := &kgo.Record{Topic: "state", Key: []byte(key), Value: []byte(key), Timestamp: began.Add(time.Duration(i) * time.Second)}
		require.NoError(t, producer.ProduceSync(within(t), r).FirstErr())
	}
	want := []string{"3=a", "5=b", "6=c", "7=d"}
	source.eventually(func(c *assert.CollectT) {
		require.Equal(c, want, source.readUntil("state", kgo.NewOffset().AtStart(), "d"))
	})
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "state")
	target.awaitEnd(mirrorapi.Mirroring, 8)
	target.run("mirror", "pause", "m")
	target.CutPower(nodetest.Cut{Seed: 4})
	target.Start()
	require.Equal(t, want, target.readUntil("state", kgo.NewOffset().AtStart(), "d"))
	target.run("mirror", "resume", "m")
	target.awaitEnd(mirrorapi.Mirroring, 8)
}

func TestAMirroredTopicIsTieredAndGoesOnFromTheTier(t *testing.T) {
	t.Parallel()
	source, machine := newMirrorSource(t), nodetest.New(t)
	machine.Config.TierInterval = 10 * time.Millisecond
	machine.Config.TopicDefaults = map[string]string{"remote.storage.enable": "true", "local.retention.ms": "1"}
	target := newMirrorSide(t, machine)
	source.run("topic", "create", "orders")
	inTxn := source.client(kgo.TransactionalID("app"))
	write(t, source.client(), "orders", 0, "deleted")
	transact(t, inTxn, "orders", kgo.TryAbort, "aborted")
	write(t, source.client(), "orders", 0, "a")
	var start kadm.Offsets
	start.AddOffset("orders", 0, 1, -1)
	_, err := source.admin().DeleteRecords(within(t), start)
	require.NoError(t, err)
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
	admin := target.admin()
	target.eventually(func(c *assert.CollectT) {
		local, _ := admin.ListLocalLogStartOffsets(within(t), "orders")
		require.EqualValues(c, 4, local["orders"][0].Offset)
	})
	target.CutPower(nodetest.Cut{Seed: 5})
	write(t, source.client(), "orders", 0, "b")
	target.Start()
	require.Equal(t, []string{"3=a", "4=b"}, target.readUntil("orders", kgo.NewOffset().AtStart(), "b"))
}

func TestMirrorKeepsToItsRate(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "orders")
	value := strings.Repeat("x", 10_000)
	write(t, source.client(kgo.ProducerBatchCompression(kgo.NoCompression())), "orders", 0, value, value, value)
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders", "--rate", "10")
	require.EqualValues(t, 2, target.awaitEnd(mirrorapi.Mirroring, 1).Lag)
	target.fails("the lag is 2", "mirror", "promote", "m", "--timeout", "0s")
	target.run("mirror", "resume", "m", "--rate", "0")
	target.awaitEnd(mirrorapi.Mirroring, 3)
}
