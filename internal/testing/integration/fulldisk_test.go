package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/network"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/fulldisk"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
)

const (
	fullDiskReserve = 4 << 20
	// backgroundTime is enough for uploads, checkpoints, retention, compaction and garbage collection on a fullDiskNode.
	backgroundTime = 15 * time.Second
	keyAndText     = "k int64, v string"
)

// fullDiskNode is a simulated node with its store in the data directory.
type fullDiskNode struct {
	*tableFixture
	disk  *fulldisk.Disk
	kafka *kgo.Client
	admin *kadm.Client
}

func runFullDiskNode(t *testing.T, uploadInterval time.Duration, test func(*fullDiskNode)) {
	simulation.Run(t, func(t *testing.T) {
		m := nodetest.New(t)
		n := &fullDiskNode{disk: fulldisk.New(m.FS)}
		m.Wrap = func(vfs.FS) vfs.FS { return n.disk.FS() }
		m.Config.DiskReserve = fullDiskReserve
		m.Config.Tables.PostgresListen = nodetest.FreePort()
		m.Config.Streams.UploadInterval = uploadInterval
		m.Config.Streams.GCInterval, m.Config.Streams.GCGrace = time.Second, 2*time.Second
		m.Config.InitialTaskDelay, m.Config.RetentionCheck, m.Config.Cleaner.Backoff = time.Second, 2*time.Second, time.Second
		m.Config.TopicDefaults = map[string]string{"file.delete.delay.ms": "1000"}
		n.tableFixture = startTablesOn(t, m)
		n.ctx = t.Context()
		n.kafka = n.kafkaClient()
		n.admin = kadm.NewClient(n.kafka)
		t.Cleanup(func() { n.disk.Free() })
		test(n)
	})
}

func (n *fullDiskNode) kafkaClient(options ...kgo.Opt) *kgo.Client {
	client, err := newKafkaClient(append(options, kgo.SeedBrokers(n.machine.Addr()), kgo.MetadataMinAge(100*time.Millisecond))...)
	require.NoError(n.t, err)
	n.t.Cleanup(client.Close)
	return client
}

func (n *fullDiskNode) pass(d time.Duration) { require.NoError(n.t, backoff.Sleep(n.ctx, d)) }

func (n *fullDiskNode) createTopic(name string, settings ...string) error {
	configs := map[string]*string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		configs[key] = &value
	}
	_, err := n.admin.CreateTopic(n.ctx, 1, 1, configs, name)
	return err
}

// produce sends each value with the same key, in a batch and with a timestamp of its own.
func (n *fullDiskNode) produce(client *kgo.Client, topic string, values ...string) error {
	for _, value := range values {
		if err := client.ProduceSync(n.ctx, &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte(value)}).FirstErr(); err != nil {
			return err
		}
		n.pass(10 * time.Millisecond)
	}
	return nil
}

// consume appends a record, which shows that the topic takes writes, and returns the committed values before it.
func (n *fullDiskNode) consume(topic string) string {
	require.NoError(n.t, n.kafka.ProduceSync(n.ctx, &kgo.Record{Topic: topic, Key: []byte("end"), Value: []byte("end")}).FirstErr())
	client := n.kafkaClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	ctx, cancel := context.WithTimeout(n.ctx, 2*time.Minute)
	defer cancel()
	var values []string
	for !slices.Contains(values, "end") {
		fetches := client.PollFetches(ctx)
		require.NoError(n.t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return strings.Join(values[:len(values)-1], " ")
}

func (n *fullDiskNode) createTable(name string, key ...string) error {
	_, err := n.CreateTable(n.ctx, name, arrowtest.Schema(keyAndText), protocol.Options{Buckets: 2, PrimaryKey: key})
	return err
}

func (n *fullDiskNode) writeRows(ctx context.Context, table, rows string) error {
	return putBatches(ctx, n.plain, pathDescriptor(table), "", n.rows(keyAndText, rows))
}

func (n *fullDiskNode) readRows(table string) string {
	r, err := n.Read(n.ctx, table, tableclient.ReadOptions{})
	require.NoError(n.t, err)
	defer r.Release()
	return sortedRows(n.next(r, -1))
}

// copyRows does without pgconn's CopyFrom, which waits on a mutex and so stops the virtual clock.
func (n *fullDiskNode) copyRows(table, csv string) error {
	config, err := pgconn.ParseConfig("postgres://ana@" + n.machine.Node().Addrs().Postgres.String() + "/any?sslmode=disable")
	require.NoError(n.t, err)
	config.DialFunc = network.Dial
	db, err := pgconn.ConnectConfig(n.ctx, config)
	require.NoError(n.t, err)
	defer func() { _ = db.Close(n.ctx) }()
	db.Frontend().Send(&pgproto3.Query{String: "copy " + table + " from stdin (format csv)"})
	for line := range strings.Lines(csv) {
		db.Frontend().Send(&pgproto3.CopyData{Data: []byte(line)})
	}
	db.Frontend().Send(&pgproto3.CopyDone{})
	require.NoError(n.t, db.Frontend().Flush())
	for {
		message, err := db.ReceiveMessage(n.ctx)
		require.NoError(n.t, err)
		switch message := message.(type) {
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(message)
		case *pgproto3.CommandComplete:
			return nil
		}
	}
}

// diskChange is a write or deletion. Each run has a name of its own for its topic or table.
type diskChange struct {
	prepare, apply func(n *fullDiskNode, name string) error
	// isDone reports whether the change has taken effect, and fails the test for a part of it.
	isDone func(n *fullDiskNode, name string) bool
}

func topicWith(settings []string, values ...string) func(*fullDiskNode, string) error {
	return func(n *fullDiskNode, name string) error {
		return errors.Join(n.createTopic(name, settings...), n.produce(n.kafka, name, values...))
	}
}

func tableWith(key ...string) func(*fullDiskNode, string) error {
	return func(n *fullDiskNode, name string) error {
		return errors.Join(n.createTable(name, key...), n.writeRows(n.ctx, name, `[1,"a"]`))
	}
}

// isAfter fails the test unless a state is the one before a change or the one after it.
func (n *fullDiskNode) isAfter(state, before, after string) bool {
	require.Contains(n.t, []string{before, after}, state)
	return state == after
}

func hasValues(want string) func(*fullDiskNode, string) bool {
	return func(n *fullDiskNode, name string) bool {
		require.Equal(n.t, want, n.consume(name))
		return true
	}
}

func hasRows(after string) func(*fullDiskNode, string) bool {
	return func(n *fullDiskNode, name string) bool { return n.isAfter(n.readRows(name), `[1,"a"]`, after) }
}

func (n *fullDiskNode) partitionsOf(topic string) int {
	client := n.kafkaClient() // without cached metadata
	defer client.Close()
	described, err := kadm.NewClient(client).Metadata(n.ctx)
	require.NoError(n.t, err)
	return len(described.Topics[topic].Partitions)
}

func (n *fullDiskNode) hasTable(name string) bool {
	_, err := n.plain.GetSchema(n.ctx, pathDescriptor(name))
	return err == nil
}

var (
	// eachInASegment makes every append begin a new segment.
	eachInASegment = []string{"segment.ms=1"}
	onObjects      = []string{"tidemark.storage=object"}
)

func produceTwo(n *fullDiskNode, name string) error { return n.produce(n.kafka, name, "b", "c") }

func deleteFirstTwo(n *fullDiskNode, name string) error {
	deleted, err := n.admin.DeleteRecords(n.ctx, kadm.OffsetsList{{Topic: name, At: 2}}.Offsets())
	return errors.Join(err, deleted.Error())
}

func startsAtTwo(n *fullDiskNode, name string) bool {
	starts, err := n.admin.ListStartOffsets(n.ctx, name)
	require.NoError(n.t, errors.Join(err, starts.Error()))
	return starts[name][0].Offset == 2 && hasValues("c")(n, name)
}

func deleteTopic(n *fullDiskNode, name string) error {
	_, err := n.admin.DeleteTopic(n.ctx, name)
	return err
}

func lacksTopic(n *fullDiskNode, name string) bool { return n.partitionsOf(name) == 0 }

var diskChanges = map[string]diskChange{
	"create a topic": {
		apply:  func(n *fullDiskNode, name string) error { return n.createTopic(name) },
		isDone: func(n *fullDiskNode, name string) bool { return n.partitionsOf(name) == 1 && hasValues("")(n, name) },
	},
	"add a partition": {
		prepare: topicWith(nil, "a"),
		apply: func(n *fullDiskNode, name string) error {
			added, err := n.admin.UpdatePartitions(n.ctx, 2, name)
			return errors.Join(err, added.Error())
		},
		isDone: func(n *fullDiskNode, name string) bool { return n.partitionsOf(name) == 2 },
	},
	"produce":                    {prepare: topicWith(eachInASegment, "a"), apply: produceTwo, isDone: hasValues("a b c")},
	"produce to an object topic": {prepare: topicWith(onObjects, "a"), apply: produceTwo, isDone: hasValues("a b c")},
	"compact": {
		prepare: topicWith([]string{"segment.ms=1", "cleanup.policy=compact", "min.cleanable.dirty.ratio=0"}, "a"),
		apply:   produceTwo,
		isDone: func(n *fullDiskNode, name string) bool {
			require.Contains(n.t, []string{"b c", "c"}, n.consume(name))
			return true
		},
	},
	"commit a transaction": {
		prepare: topicWith(eachInASegment, "a"),
		apply: func(n *fullDiskNode, name string) error {
			client := n.kafkaClient(kgo.TransactionalID(name), kgo.TransactionTimeout(time.Minute))
			defer client.Close()
			return errors.Join(client.BeginTransaction(), n.produce(client, name, "b"), client.EndTransaction(n.ctx, kgo.TryCommit))
		},
		isDone: func(n *fullDiskNode, name string) bool {
			return n.isAfter(strings.TrimSpace(strings.ReplaceAll(n.consume(name), "end", "")), "a", "a b")
		},
	},
	"commit an offset": {
		prepare: topicWith(nil, "a"),
		apply: func(n *fullDiskNode, name string) error {
			return n.admin.CommitAllOffsets(n.ctx, name, kadm.OffsetsList{{Topic: name, At: 1, LeaderEpoch: -1, Metadata: strings.Repeat("x", 4000)}}.Offsets())
		},
		isDone: func(n *fullDiskNode, name string) bool {
			offsets, err := n.admin.FetchOffsets(n.ctx, name)
			return err == nil && offsets[name][0].At == 1
		},
	},
	"delete records":                    {prepare: topicWith(eachInASegment, "a", "b", "c"), apply: deleteFirstTwo, isDone: startsAtTwo},
	"delete records of an object topic": {prepare: topicWith(onObjects, "a", "b", "c"), apply: deleteFirstTwo, isDone: startsAtTwo},
	"expire records": {
		prepare: topicWith(eachInASegment, "a", "b"),
		apply: func(n *fullDiskNode, name string) error {
			_, err := n.admin.AlterTopicConfigs(n.ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1000")}}, name)
			return err
		},
		isDone: hasValues(""),
	},
	"delete a topic":         {prepare: topicWith(nil, "a"), apply: deleteTopic, isDone: lacksTopic},
	"delete an object topic": {prepare: topicWith(onObjects, "a"), apply: deleteTopic, isDone: lacksTopic},
	"create a table": {
		apply:  func(n *fullDiskNode, name string) error { return n.createTable(name) },
		isDone: (*fullDiskNode).hasTable,
	},
	"append": {
		prepare: tableWith(),
		apply:   func(n *fullDiskNode, name string) error { return n.writeRows(n.ctx, name, `[2,"b"]`) },
		isDone:  hasRows(`[1,"a"] [2,"b"]`),
	},
	"upsert": {
		prepare: tableWith("k"),
		apply:   func(n *fullDiskNode, name string) error { return n.writeRows(n.ctx, name, `[1,"b"]`) },
		isDone:  hasRows(`[1,"b"]`),
	},
	"copy": {
		prepare: tableWith("k"),
		apply: func(n *fullDiskNode, name string) error {
			return n.copyRows(name, "2,b\n3,c\n4,d\n5,e\n")
		},
		isDone: hasRows(`[1,"a"] [2,"b"] [3,"c"] [4,"d"] [5,"e"]`),
	},
	"drop a table": {
		prepare: tableWith("k"),
		apply:   func(n *fullDiskNode, name string) error { return n.DropTable(n.ctx, name) },
		isDone:  func(n *fullDiskNode, name string) bool { return !n.hasTable(name) },
	},
}

// The steps include the background work that follows a change. The change may wait or fail while the disk is full.
func TestFullDisk_EveryChangeRecoversFromADiskThatFillsAtAnyStep(t *testing.T) {
	for title, change := range diskChanges {
		t.Run(title, func(t *testing.T) {
			runFullDiskNode(t, 2*time.Second, func(n *fullDiskNode) {
				require.True(n.t, n.fillDuring(change, "first", 0) || title == "delete a topic", "the change needs no space")
				sample := sweep.NewSample(n.t, 4)
				for step := 0; sample.Omits() || n.fillDuring(change, fmt.Sprint("step", step), step); step++ {
					require.Less(n.t, step, 1000)
				}
			})
		})
	}
}

// fillDuring reports false if the change has fewer steps.
func (n *fullDiskNode) fillDuring(change diskChange, name string, step int) (hasFilled bool) {
	if change.prepare != nil {
		require.NoError(n.t, change.prepare(n, name))
		n.pass(backgroundTime)
	}
	n.disk.FillAt(step)
	applied := make(chan error, 1)
	go func() { applied <- change.apply(n, name) }()
	n.pass(backgroundTime)
	hasFilled = n.disk.Free()
	err := <-applied
	n.pass(2 * backgroundTime)
	if !change.isDone(n, name) {
		require.Error(n.t, err, "%s: an acknowledged change was lost", name)
		require.NoError(n.t, change.apply(n, name), name)
		require.True(n.t, change.isDone(n, name), name)
	}
	_, report := readiness(n.t, n.machine)
	require.NotContains(n.t, report, `"failed"`, name)
	if strings.Contains(report, "keeps failing") { // until the next attempt to delete files
		n.pass(time.Minute)
		_, report = readiness(n.t, n.machine)
	}
	require.NotContains(n.t, report, `"warnings"`, name)
	return hasFilled
}

// randomText returns some MiB that hardly compress.
func randomText(mebibytes int) string {
	var text strings.Builder
	for text.Len() < mebibytes<<20 {
		text.WriteString(rand.Text())
	}
	return text.String()
}

func TestFullDisk_DroppingATableFreesItsSpace(t *testing.T) {
	for name, c := range map[string]struct {
		uploadInterval time.Duration
		before         func(*fullDiskNode)
	}{
		"uploaded":        {uploadInterval: 2 * time.Second},
		"only in the WAL": {uploadInterval: time.Minute},
		"after a restart": {uploadInterval: 2 * time.Second, before: (*fullDiskNode).restart},
		"behind a write that waits": {uploadInterval: time.Minute, before: func(n *fullDiskNode) {
			// The node has just seen free space, so it takes the rows.
			go func() { _ = n.writeRows(n.ctx, "kept", `[2,"`+randomText(1)[:100<<10]+`"]`) }()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runFullDiskNode(t, c.uploadInterval, func(n *fullDiskNode) {
				require.NoError(n.t, errors.Join(n.createTable("big"), tableWith()(n, "kept")))
				for range 10 {
					require.NoError(n.t, n.writeRows(n.ctx, "big", `[1,"`+randomText(2)+`"]`))
				}
				n.pass(backgroundTime)
				require.NoError(n.t, n.writeRows(n.ctx, "big", `[1,"last"]`))
				if c.uploadInterval < backgroundTime {
					n.pass(backgroundTime)
				}
				n.disk.Leave(0)
				if c.before != nil {
					c.before(n)
				}
				n.pass(20 * time.Minute)
				require.NoError(n.t, n.DropTable(n.ctx, "big"))
				n.pass(2 * time.Minute)
				require.Greater(n.t, n.disk.FreeBytes(), int64(2*fullDiskReserve))
				require.NoError(n.t, n.writeRows(n.ctx, "kept", `[3,"c"]`))
				n.machine.CutPower(nodetest.Cut{})
				n.disk = fulldisk.New(n.machine.FS)
				n.machine.Start()
				require.Subset(n.t, strings.Fields(n.readRows("kept")), []string{`[1,"a"]`, `[3,"c"]`})
			})
		})
	}
}

func TestFullDisk_DeletingRecordsFreesTheirSpace(t *testing.T) {
	setting := func(name, value string) func(*fullDiskNode, string) error {
		return func(n *fullDiskNode, topic string) error {
			_, err := n.admin.AlterTopicConfigs(n.ctx, []kadm.AlterConfig{{Name: name, Value: &value}}, topic)
			return err
		}
	}
	// By then the log start is due to be written, which fails.
	unlinkedLate := []string{"segment.ms=1", "file.delete.delay.ms=90000"}
	for name, c := range map[string]struct {
		settings []string
		remove   func(*fullDiskNode, string) error
	}{
		"retention by size": {unlinkedLate, setting("retention.bytes", "1")},
		"retention by time": {unlinkedLate, setting("retention.ms", "1000")},
		"the first records": {unlinkedLate, deleteFirstTwo},
		"a topic":           {nil, deleteTopic},
		"an object topic":   {onObjects, deleteTopic},
	} {
		t.Run(name, func(t *testing.T) {
			runFullDiskNode(t, 2*time.Second, func(n *fullDiskNode) {
				value := randomText(1)[:512<<10]
				require.NoError(n.t, topicWith(c.settings, value, value, value)(n, "big"))
				n.pass(2 * time.Minute)
				n.disk.Leave(0)
				require.NoError(n.t, c.remove(n, "big"))
				n.pass(3 * time.Minute)
				require.Greater(n.t, n.disk.FreeBytes(), int64(len(value)))
			})
		})
	}
}

func TestFullDisk_WritesToTheStoreLeaveTheReserveFree(t *testing.T) {
	for name, write := range map[string]func(*fullDiskNode) error{
		"a copy that does not fit": func(n *fullDiskNode) error {
			var csv strings.Builder
			for range 40 {
				csv.WriteString("1," + randomText(1) + "\n")
			}
			return n.copyRows("t", csv.String())
		},
		"a copy that fits only while it is staged and compressed": func(n *fullDiskNode) error {
			return n.copyRows("t", strings.Repeat("1,"+strings.Repeat("x", 64<<10)+"\n", 40*16))
		},
		"appends": func(n *fullDiskNode) error {
			return putBatches(n.ctx, n.plain, pathDescriptor("other"), "", slices.Repeat([]arrow.RecordBatch{n.rows(keyAndText, `[1,"`+randomText(1)+`"]`)}, 40)...)
		},
		"an object topic": func(n *fullDiskNode) error {
			require.NoError(n.t, n.createTopic("events", onObjects...))
			client := n.kafkaClient(kgo.RecordRetries(0), kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()))
			return n.produce(client, "events", slices.Repeat([]string{randomText(1)[:512<<10]}, 80)...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runFullDiskNode(t, time.Minute, func(n *fullDiskNode) {
				_, err := n.CreateTable(n.ctx, "t", arrowtest.Schema(keyAndText), protocol.Options{Buckets: 2, Compression: "none"})
				require.NoError(n.t, err)
				n.disk.Leave(fullDiskReserve + 22<<20)
				require.Error(n.t, write(n))
				require.GreaterOrEqual(n.t, n.disk.FreeBytes(), int64(fullDiskReserve))
				n.pass(2 * time.Minute)
				require.Empty(n.t, n.readRows("t"))
				_, report := readiness(n.t, n.machine)
				require.NotContains(n.t, report, `"warnings"`, "the uploads have found space")
			})
		})
	}
}
