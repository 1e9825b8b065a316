package mirror

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/interop/cluster"
	"github.com/tidemark-io/tidemark/interop/server"
)

const (
	password = "correct-horse-battery"
	limit    = 15 * time.Minute
)

var topics = []string{"orders", "state"}

// move is the two sides.
type move struct {
	t       *testing.T
	ctx     context.Context
	binary  string
	kafka   *server.Server
	sasl    string
	cluster *cluster.Cluster
}

func start(t *testing.T) *move {
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	t.Cleanup(cancel)
	install, err := server.Installed()
	require.NoError(t, err)
	m := &move{t: t, ctx: ctx}
	m.binary, err = server.BuildTidemark(install, t.TempDir())
	require.NoError(t, err)
	m.sasl, err = server.FreeAddr()
	require.NoError(t, err)
	m.kafka, err = server.NewKafka(install, server.KafkaOptions{Dir: t.TempDir(), Listeners: "SASL_PLAINTEXT://" + m.sasl, Settings: map[string]string{
		"listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
		"sasl.enabled.mechanisms":        "SCRAM-SHA-512", "log.cleaner.backoff.ms": "100", "log.cleaner.dedupe.buffer.size": "4194304",
		"listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
		"offsets.topic.num.partitions":                                "1", "transaction.state.log.num.partitions": "1",
		"log.retention.hours": "1000", "broker.session.timeout.ms": "3000",
	}})
	require.NoError(t, err)
	require.NoError(t, m.kafka.Start(ctx))
	t.Cleanup(func() { _ = m.kafka.Kill() })

	m.cluster, err = cluster.Start(ctx, cluster.Options{Install: install, Binary: m.binary, Dir: t.TempDir(), Args: []string{
		"--mirror-secret", "the same on every node", "--default.replication.factor", "3", "--group.initial.rebalance.delay.ms", "0",
		"--offsets.topic.num.partitions", "1",
	}})
	require.NoError(t, err)
	t.Cleanup(m.cluster.Close)
	t.Cleanup(func() {
		for _, n := range m.cluster.Nodes {
			assert.NotContains(t, n.Output(), password)
			if t.Failed() {
				t.Log(n.Output())
			}
		}
	})
	return m
}

func (m *move) client(addrs []string, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addrs...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }), kgo.RequestRetries(1000), kgo.RetryTimeout(limit),
		kgo.UnknownTopicRetries(-1))...)
	require.NoError(m.t, err)
	m.t.Cleanup(client.Close)
	return client
}

func (m *move) source() []string { return []string{m.kafka.Addr()} }

func (m *move) tidemark(args ...string) (string, error) {
	out, err := exec.CommandContext(m.ctx, m.binary, append(args, "--server", strings.Join(m.cluster.Addrs(), ","))...).CombinedOutput()
	return string(out), err
}

func (m *move) eventually(check func(c *assert.CollectT)) {
	m.t.Helper()
	require.EventuallyWithT(m.t, check, limit/3, 200*time.Millisecond)
}

// awaitCopying waits until the mirror has copied more of every topic.
func (m *move) awaitCopying() {
	m.t.Helper()
	before := map[string]int64{}
	m.eventually(func(c *assert.CollectT) {
		out, err := m.tidemark("mirror", "describe", "prod", "-o", "json")
		require.NoError(c, err, out)
		var d mirrorapi.Mirror
		require.NoError(c, json.Unmarshal([]byte(out), &d))
		require.Len(c, d.Mirrored, len(topics), out)
		for _, t := range d.Mirrored {
			require.Equal(c, mirrorapi.Mirroring, t.State, out)
			if before[t.Name] == 0 {
				before[t.Name] = t.Copied
			}
			assert.Greater(c, t.Copied, before[t.Name], out)
		}
	})
}

// write runs an idempotent and a transactional producer, which aborts every third time, until stop is called.
func (m *move) write() (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	stop = func() {
		stopped.Store(true)
		running.Wait()
	}
	m.t.Cleanup(stop) // after the clients are closed, which ends their retries
	send := func(client *kgo.Client, name string, n int) error {
		return client.ProduceSync(m.ctx,
			&kgo.Record{Topic: "orders", Key: fmt.Append(nil, n), Value: fmt.Append(nil, name, n)},
			&kgo.Record{Topic: "state", Key: fmt.Append(nil, n%5), Value: fmt.Append(nil, name, n)}).FirstErr()
	}
	idempotent, transactional := m.client(m.source()), m.client(m.source(), kgo.TransactionalID("app"), kgo.TransactionTimeout(limit))
	running.Go(func() {
		for n := 0; !stopped.Load() && assert.NoError(m.t, send(idempotent, "plain", n)); n++ {
			time.Sleep(50 * time.Millisecond)
		}
	})
	running.Go(func() {
		for n := 0; !stopped.Load() && assert.NoError(m.t, transactional.BeginTransaction()); n++ {
			commit := send(transactional, "txn", n) == nil && n%3 != 0
			if err := transactional.EndTransaction(m.ctx, kgo.TransactionEndTry(commit)); err != nil {
				transactional = m.client(m.source(), kgo.TransactionalID("app"), kgo.TransactionTimeout(limit))
				_, _, _ = transactional.ProducerID(m.ctx) // ends what the old one left open
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
	return stop
}

func text(r *kgo.Record) string {
	return fmt.Sprintf("%s-%d@%d %s=%s %d", r.Topic, r.Partition, r.Offset, r.Key, r.Value, r.Timestamp.UnixMilli())
}

// writeLast writes a record with the value to every partition.
func (m *move) writeLast(addrs []string, value string) {
	client := m.client(addrs, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, topic := range topics {
		for partition := range int32(2) {
			r := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(value), Value: []byte(value)}
			require.NoError(m.t, client.ProduceSync(m.ctx, r).FirstErr())
		}
	}
}

// read polls until both partitions have given a record with the value last.
func (m *move) read(client *kgo.Client, last string) (all []*kgo.Record) {
	defer client.Close()
	for ended := map[int32]bool{}; len(ended) < 2; {
		fetches := client.PollFetches(m.ctx)
		require.NoError(m.t, fetches.Err())
		for r := range fetches.RecordsAll() {
			if !ended[r.Partition] {
				all = append(all, r)
			}
			if string(r.Value) == last {
				ended[r.Partition] = true
			}
		}
	}
	return all
}

func (m *move) readTopic(addrs []string, topic string, level kgo.IsolationLevel, last string) []*kgo.Record {
	return m.read(m.client(addrs, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level)), last)
}

func texts(records []*kgo.Record) (all []string) {
	for _, r := range records {
		all = append(all, text(r))
	}
	return all
}

func latest(records []*kgo.Record) map[string]string {
	byKey := map[string]string{}
	for _, r := range records {
		byKey[fmt.Sprint(r.Partition, string(r.Key))] = text(r)
	}
	return byKey
}

func (m *move) member(addrs []string) *kgo.Client {
	return m.client(addrs, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DisableAutoCommit())
}

// consumeSome has the group read a few records in the source and commit them.
func (m *move) consumeSome() (read []*kgo.Record) {
	member := m.member(m.source())
	defer member.Close()
	for len(read) < 5 {
		fetches := member.PollRecords(m.ctx, 5)
		require.NoError(m.t, fetches.Err())
		read = append(read, fetches.Records()...)
	}
	require.NoError(m.t, member.CommitRecords(m.ctx, read...))
	return read
}

func TestAGroupMovesFromKafkaThroughKillsAndReadsEachRecordOnce(t *testing.T) {
	m := start(t)
	admin := kadm.NewClient(m.client(m.source()))
	_, err := admin.AlterUserSCRAMs(m.ctx, nil, []kadm.UpsertSCRAM{{User: "mirror", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	require.NoError(t, err)
	_, err = admin.CreateTopic(m.ctx, 2, 1, nil, "orders")
	require.NoError(t, err)
	_, err = admin.CreateTopic(m.ctx, 2, 1, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("300"), "min.cleanable.dirty.ratio": new("0.01"),
	}, "state")
	require.NoError(t, err)
	stop := m.write()
	read := m.consumeSome()
	m.eventually(func(c *assert.CollectT) { // the mirror is to meet gaps
		first := m.client(m.source(), kgo.ConsumeTopics("state"))
		defer first.Close()
		require.Positive(c, first.PollRecords(m.ctx, 1).Records()[0].Offset)
	})

	properties := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(properties, fmt.Appendf(nil, `bootstrap.servers=%s
security.protocol=SASL_PLAINTEXT
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="mirror" password="%s";
`, m.sasl, password), 0o600))
	out, err := m.tidemark("mirror", "create", "prod", "--topics", "orders|state", "--source-config", properties)
	require.NoError(t, err, out)
	m.awaitCopying()

	described, err := kadm.NewClient(m.client(m.cluster.Addrs())).ListTopics(m.ctx, "orders")
	require.NoError(t, err)
	leader := m.cluster.Nodes[max(described["orders"].Partitions[0].Leader, 1)-1]
	require.NoError(t, leader.Kill())
	require.NoError(t, m.kafka.Kill())
	require.NoError(t, m.kafka.Launch())
	m.awaitCopying()
	require.NoError(t, m.cluster.Start(m.ctx, leader))
	read = append(read, m.consumeSome()...)
	stop()
	m.writeLast(m.source(), "last")

	out, err = m.tidemark("mirror", "promote", "prod")
	require.NoError(t, err, out)
	here := m.cluster.Addrs()
	for _, level := range []kgo.IsolationLevel{kgo.ReadCommitted(), kgo.ReadUncommitted()} {
		require.ElementsMatch(t, texts(m.readTopic(m.source(), "orders", level, "last")), texts(m.readTopic(here, "orders", level, "last")))
	}
	// Each side compacts at its own pace.
	require.Equal(t, latest(m.readTopic(m.source(), "state", kgo.ReadCommitted(), "last")), latest(m.readTopic(here, "state", kgo.ReadCommitted(), "last")))
	configs, err := kadm.NewClient(m.client(here)).DescribeTopicConfigs(m.ctx, "orders")
	require.NoError(t, err)
	require.True(t, slices.ContainsFunc(configs[0].Configs, func(c kadm.Config) bool {
		return c.Key == "retention.ms" && c.MaybeValue() == "3600000000" // the default of the source's brokers
	}))

	m.writeLast(here, "moved")
	read = append(read, m.read(m.member(here), "moved")...)
	require.ElementsMatch(t, texts(m.readTopic(here, "orders", kgo.ReadCommitted(), "moved")), texts(read))
}
