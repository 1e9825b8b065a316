package node_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

// topicUser is a Kafka client of the tests of tiered and object topics.
type topicUser struct {
	t      *testing.T
	ctx    context.Context
	addr   string
	client *kgo.Client
	admin  *kadm.Client
}

func newTopicUser(t *testing.T, addr string, options ...kgo.Opt) *topicUser {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.FetchMaxWait(100 * time.Millisecond)}, options...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return &topicUser{t, ctx, addr, client, kadm.NewClient(client)}
}

func (u *topicUser) create(topic string, partitions int32, settings ...string) error {
	configs := map[string]*string{}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		configs[name] = &value
	}
	created, err := u.admin.CreateTopic(u.ctx, partitions, -1, configs, topic)
	if err != nil {
		return fmt.Errorf("%w: %s", err, created.ErrMessage)
	}
	return nil
}

func (u *topicUser) alter(topic string, settings ...string) error {
	var changes []kadm.AlterConfig
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		changes = append(changes, kadm.AlterConfig{Name: name, Value: &value})
	}
	results, err := u.admin.AlterTopicConfigs(u.ctx, changes, topic)
	require.NoError(u.t, err)
	return results[0].Err
}

func (u *topicUser) produce(topic string, partition int32, values ...string) {
	for _, v := range values {
		require.NoError(u.t, u.client.ProduceSync(u.ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(v)}).FirstErr())
	}
}

func (u *topicUser) consumer(topics ...string) *topicUser {
	return newTopicUser(u.t, u.addr, kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

func (u *topicUser) poll(n int) (values []string) {
	for len(values) < n {
		fetches := u.client.PollFetches(u.ctx)
		require.NoError(u.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

// await waits until an offset of partition 0 has a value.
func (u *topicUser) await(list func(context.Context, ...string) (kadm.ListedOffsets, error), topic string, want int64) {
	u.t.Helper()
	require.Eventually(u.t, func() bool {
		listed, err := list(u.ctx, topic)
		return err == nil && listed[topic][0].Offset == want
	}, time.Minute, 10*time.Millisecond)
}

func TestAHangingStoreBlocksOnlyTieredReads(t *testing.T) {
	var hangs atomic.Bool
	recovered := make(chan struct{})
	release := sync.OnceFunc(func() { close(recovered) })
	defer release()
	m := nodetest.New(t)
	m.Config.TierInterval = 10 * time.Millisecond
	m.Wrap = func(fs vfs.FS) vfs.FS {
		return faultfs.New(fs, func(op faultfs.Op) faultfs.Fault {
			if !hangs.Load() || !strings.Contains(op.Name, "tidemark-objects") {
				return faultfs.Fault{}
			}
			return faultfs.Fault{Hook: func() { <-recovered }}
		})
	}
	m.Start()
	u := newTopicUser(t, m.Addr())
	require.NoError(t, u.create("tiered", 1, "remote.storage.enable=true", "local.retention.ms=1"))
	require.NoError(t, u.create("local", 1))
	u.produce("tiered", 0, "a", "b")
	u.await(u.admin.ListLocalLogStartOffsets, "tiered", 2)
	m.CutPower(nodetest.Cut{Seed: 1})
	m.Start()

	hangs.Store(true)
	consumer := u.consumer("tiered", "local")
	for _, value := range []string{"c", "d"} {
		u.produce("tiered", 0, value)
		u.produce("local", 0, "local "+value)
		require.Equal(t, []string{"local " + value}, consumer.poll(1))
	}
	u.await(u.admin.ListLocalLogStartOffsets, "tiered", 2)
	require.NoError(t, u.admin.CommitAllOffsets(u.ctx, "g", kadm.OffsetsFromRecords(kgo.Record{Topic: "tiered"})))
	require.Contains(t, metric(t, m, "tidemark_group_lag_records"), `{group="g"} 3`)
	release()
	require.Equal(t, []string{"a", "b", "c", "d"}, consumer.poll(4))
	u.await(u.admin.ListLocalLogStartOffsets, "tiered", 4)

	m.Stop()
	m.Start()
	require.Equal(t, []string{"a", "b", "c", "d"}, u.consumer("tiered").poll(4))
	require.ErrorIs(t, u.alter("tiered", "remote.storage.enable=false"), kerr.InvalidConfig)
	require.NoError(t, u.alter("tiered", "remote.storage.enable=false", "remote.log.delete.on.disable=true"))
	u.await(u.admin.ListStartOffsets, "tiered", 4)
}

func TestATopicTieredByDefaultKeepsItsRecordsWhenTheDefaultGoes(t *testing.T) {
	m := nodetest.New(t)
	m.Config.TierInterval = 10 * time.Millisecond
	m.Config.TopicDefaults = map[string]string{"remote.storage.enable": "true", "local.retention.ms": "1"}
	m.Start()
	u := newTopicUser(t, m.Addr())
	require.NoError(t, u.create("t", 1))
	u.produce("t", 0, "a", "b")
	u.await(u.admin.ListLocalLogStartOffsets, "t", 2)
	m.Stop()
	m.Config.TopicDefaults = nil
	m.Start()
	u = newTopicUser(t, m.Addr())
	u.produce("t", 0, "c")
	require.Equal(t, "a", u.consumer("t").poll(1)[0])
	require.NoError(t, u.alter("t", "retention.ms=-1"))
	require.ErrorIs(t, u.alter("t", "remote.storage.enable=false"), kerr.InvalidConfig)
}

func TestTieredRecordsStayDeletedWhenTieringIsTurnedOnAgainAtOnce(t *testing.T) {
	m := nodetest.New(t)
	m.Config.TierInterval = 100 * time.Millisecond
	m.Start()
	u := newTopicUser(t, m.Addr())
	require.NoError(t, u.create("t", 1, "remote.storage.enable=true", "local.retention.ms=1"))
	u.produce("t", 0, "deleted")
	u.await(u.admin.ListLocalLogStartOffsets, "t", 1)
	require.NoError(t, u.alter("t", "remote.storage.enable=false", "remote.log.delete.on.disable=true"))
	require.NoError(t, u.alter("t", "remote.storage.enable=true", "remote.log.delete.on.disable=false"))
	u.produce("t", 0, "kept")
	require.Equal(t, []string{"kept"}, u.consumer("t").poll(1))
}
