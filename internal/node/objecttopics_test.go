package node_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const objectStorage = "tidemark.storage=object"

func TestAnObjectTopicIsCreatedGrownTrimmedAndDeleted(t *testing.T) {
	m := nodetest.New(t)
	m.Config.RetentionCheck = 20 * time.Millisecond
	m.Start()
	u := newTopicUser(t, m.Addr())
	require.ErrorIs(t, u.create("t", 1, objectStorage, "remote.storage.enable=true"), kerr.InvalidConfig)
	require.ErrorIs(t, u.create("t", 1, "tidemark.storage= changelog"), kerr.InvalidConfig)
	require.ErrorContains(t, u.create("t", 5000, objectStorage), "at most 4096")
	require.NoError(t, u.create("t", 1, objectStorage))
	require.ErrorIs(t, u.alter("t", "tidemark.storage=disk"), kerr.InvalidConfig)
	replaced, err := u.admin.AlterTopicConfigsState(u.ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}}, "t")
	require.NoError(t, err)
	require.NoError(t, replaced[0].Err, "replacing all settings keeps the storage")
	_, err = u.admin.UpdatePartitions(u.ctx, 2, "t")
	require.NoError(t, err)

	consumer := u.consumer("t")
	u.produce("t", 0, "a", "b")
	require.Equal(t, []string{"a", "b"}, consumer.poll(2))
	m.CutPower(nodetest.Cut{Seed: 1})
	m.Start()
	u.produce("t", 0, "c")
	u.produce("t", 1, "d")
	require.ElementsMatch(t, []string{"c", "d"}, consumer.poll(2))
	require.ElementsMatch(t, []string{"a", "b", "c", "d"}, u.consumer("t").poll(4))

	transactional := newTopicUser(t, m.Addr(), kgo.TransactionalID("x")).client
	require.NoError(t, transactional.BeginTransaction())
	require.NoError(t, transactional.ProduceSync(u.ctx, &kgo.Record{Topic: "t", Partition: 1}).FirstErr())
	require.NoError(t, transactional.EndTransaction(u.ctx, kgo.TryAbort))

	_, err = u.admin.DeleteRecords(u.ctx, kadm.OffsetsList{{Topic: "t", At: 1}}.Offsets())
	require.NoError(t, err)
	u.await(u.admin.ListStartOffsets, "t", 1)
	require.NoError(t, u.alter("t", "retention.ms=1"))
	u.await(u.admin.ListStartOffsets, "t", 3)

	_, err = u.admin.DeleteTopic(u.ctx, "t")
	require.NoError(t, err)
	require.NoError(t, u.create("t", 1, objectStorage))
	u.await(u.admin.ListEndOffsets, "t", 0)
	require.Eventually(t, func() bool { return m.Node().StreamCount() == 1 }, time.Minute, 10*time.Millisecond)
}

func TestTheDefaultStorageAppliesOnlyAtCreation(t *testing.T) {
	m := nodetest.New(t)
	m.Start()
	u := newTopicUser(t, m.Addr())
	require.NoError(t, u.create("old", 1))
	require.NoError(t, u.admin.CommitAllOffsets(u.ctx, "group", kadm.OffsetsList{{Topic: "old", At: 1}}.Offsets()))
	u.produce("old", 0, "a")
	m.Stop()
	m.Config.TopicDefaults = map[string]string{"tidemark.storage": "object"}
	m.Start()
	u = newTopicUser(t, m.Addr())
	require.NoError(t, u.create("new", 1))
	require.NoError(t, u.create("compacted", 1, "cleanup.policy=compact"))
	require.NoError(t, u.create("tiered", 1, "remote.storage.enable=true"))
	u.produce("new", 0, "b")
	require.ElementsMatch(t, []string{"a", "b"}, u.consumer("old", "new").poll(2))
	require.NoError(t, u.admin.CommitAllOffsets(u.ctx, "group", kadm.OffsetsList{{Topic: "new", At: 1}}.Offsets()))
	for topic, onDisk := range map[string]bool{"new": false, "compacted": false, "tiered": true, "__consumer_offsets": true} {
		_, err := m.FS.Stat(nodetest.DataDir + "/" + topic + "-0")
		require.Equal(t, onDisk, err == nil, topic)
	}
	m.Stop()
	m.Config.TopicDefaults = nil
	m.Start()
	require.ElementsMatch(t, []string{"a", "b"}, u.consumer("old", "new").poll(2))
}

func startForTopicsAndTables(t *testing.T) (*topicUser, *tableclient.Client) {
	m := nodetest.New(t)
	m.Config.TierInterval = 10 * time.Millisecond
	m.Config.Tables.Flight.Listen = nodetest.FreePort()
	tables, err := tableclient.Dial(m.Start().Addrs().Flight.String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = tables.Close() })
	return newTopicUser(t, m.Addr()), tables
}

// rows reads a table as JSON.
func (u *topicUser) rows(tables *tableclient.Client, name string, o tableclient.ReadOptions) (rows []string) {
	r, err := tables.Read(u.ctx, name, o)
	require.NoError(u.t, err)
	defer r.Release()
	for r.Next() {
		for i := range int(r.RecordBatch().NumRows()) {
			rows = append(rows, string(arrowtext.AppendJSONRow(nil, r.RecordBatch(), i)))
		}
	}
	require.NoError(u.t, r.Err())
	return rows
}

func TestTopicsOfEveryStorageReadOverFlight(t *testing.T) {
	u, tables := startForTopicsAndTables(t)
	for topic, settings := range map[string][]string{
		"on.disk": nil, "object": {objectStorage}, "tiered": {"remote.storage.enable=true", "local.retention.ms=1", "retention.ms=-1"},
	} {
		require.NoError(t, u.create(topic, 2, settings...))
		require.NoError(t, u.client.ProduceSync(u.ctx,
			&kgo.Record{Topic: topic, Timestamp: time.Unix(1, 0), Value: []byte{}},
			&kgo.Record{Topic: topic, Timestamp: time.Unix(2, 0), Key: []byte("k"), Headers: []kgo.RecordHeader{{Key: "h"}, {Key: "h", Value: []byte("v")}}},
		).FirstErr())
		if topic == "tiered" {
			u.await(u.admin.ListLocalLogStartOffsets, topic, 2)
		}
		want := []string{
			`{"key":null,"value":"","headers":[],"timestamp":"1970-01-01T00:00:01Z","partition":0,"offset":0}`,
			`{"key":"k","value":null,"headers":[{"key":"h","value":null},{"key":"h","value":"v"}],"timestamp":"1970-01-01T00:00:02Z","partition":0,"offset":1}`,
		}
		name, second := "kafka."+topic, tableclient.AtTime(time.Unix(2, 0))
		require.Equal(t, want, u.rows(tables, name, tableclient.ReadOptions{}), topic)
		require.Equal(t, want[1:], u.rows(tables, name, tableclient.ReadOptions{From: second}), topic)
		require.Equal(t, want[:1], u.rows(tables, name, tableclient.ReadOptions{Until: second}), topic)
	}
}

func TestFlightShowsOnlyCommittedRecords(t *testing.T) {
	u, tables := startForTopicsAndTables(t)
	require.NoError(t, u.create("t", 1))
	producer := newTopicUser(t, u.addr, kgo.TransactionalID("x"))
	for _, value := range []string{"aborted", "committed", "aborted", "open"} {
		require.NoError(t, producer.client.BeginTransaction())
		producer.produce("t", 0, value)
		u.produce("t", 0, "beside "+value)
		if value != "open" {
			require.NoError(t, producer.client.EndTransaction(u.ctx, value == "committed"))
		}
	}
	var want []string
	for _, value := range []string{"beside aborted", "committed", "beside committed", "beside aborted", "open", "beside open"} {
		want = append(want, fmt.Sprintf(`{"value":%q}`, value))
	}
	values := []string{"value"}
	require.Equal(t, want[:4], u.rows(tables, "kafka.t", tableclient.ReadOptions{Columns: values}))
	require.Equal(t, want[1:4], u.rows(tables, "kafka.t", tableclient.ReadOptions{Columns: values, From: tableclient.AtOffset(2)}))
	committed := make(chan error, 1)
	go func() { committed <- producer.client.EndTransaction(u.ctx, kgo.TryCommit) }()
	require.Equal(t, want, u.rows(tables, "kafka.t", tableclient.ReadOptions{Columns: values, Follow: true, Limit: 6}))
	require.NoError(t, <-committed)
}

func TestAPrimaryKeyTableHasAChangelogTopic(t *testing.T) {
	u, tables := startForTopicsAndTables(t)
	const topic = "default.users"
	schema, err := arrowtext.ParseSchema("id int64, region string, name string")
	require.NoError(t, err)
	_, err = tables.CreateTable(u.ctx, "users", schema, protocol.Options{PrimaryKey: []string{"region", "id"}, PartitionBy: []string{"region"}})
	require.NoError(t, err)
	for _, row := range []string{`"region":"eu","name":"a"`, `"region":"eu","name":"b"`, `"region":"us","name":"c"`} {
		rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[{"id":1,`+row+`}]`))
		require.NoError(t, err)
		w, err := tables.NewWriter(u.ctx, "users", tableclient.WriterOptions{})
		require.NoError(t, err)
		require.NoError(t, w.Write(rows))
		require.NoError(t, w.Close())
	}
	awaitPartitions := func(n int) {
		require.Eventually(t, func() bool {
			topics, err := u.admin.ListTopics(u.ctx)
			return err == nil && len(topics[topic].Partitions) == n
		}, time.Minute, 20*time.Millisecond)
	}
	events := func(n int) (events []string) {
		for _, value := range u.consumer(topic).poll(n) {
			var e struct {
				Op            string
				Before, After struct{ Name string }
			}
			require.NoError(t, json.Unmarshal([]byte(value), &e))
			events = append(events, e.Op+" "+e.Before.Name+">"+e.After.Name)
		}
		return events
	}
	awaitPartitions(2)
	require.ElementsMatch(t, []string{"c >a", "u a>b", "c >c"}, events(3))
	require.ErrorIs(t, u.client.ProduceSync(u.ctx, &kgo.Record{Topic: topic}).FirstErr(), kerr.InvalidRecord)
	_, err = u.admin.DeleteTopic(u.ctx, topic)
	require.ErrorIs(t, err, kerr.PolicyViolation)
	require.ErrorIs(t, u.alter(topic, "retention.ms=1"), kerr.InvalidConfig)

	following := u.consumer(topic)
	following.poll(3)
	require.NoError(t, tables.DropPartition(u.ctx, "users", "region=eu"))
	require.Contains(t, following.poll(1)[0], `"name":"b"},"after":null,"op":"d"`)
	u.await(u.admin.ListEndOffsets, topic, 0)
	require.Equal(t, []string{"c >c"}, events(1))
	require.NoError(t, tables.DropTable(u.ctx, "users"))
	awaitPartitions(0)
}
