package integration

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/gjson"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/objstore/dir"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const changelogOfT = "default.t"

// changelogCopy applies the changelog of a table with the columns k and v. Its consumer resets no offset, so a gap is an error.
type changelogCopy struct {
	f      *tableFixture
	client *kgo.Client
	rows   map[int64]int64
	next   map[int32]int64
}

func (f *tableFixture) copyChangelog(options ...kgo.Opt) *changelogCopy {
	options = append(options, kgo.SeedBrokers(f.machine.Addr()), kgo.MetadataMinAge(poll), kgo.MetadataMaxAge(10*poll), kgo.FetchMaxWait(10*poll),
		kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	client, err := newKafkaClient(options...)
	require.NoError(f.t, err)
	f.t.Cleanup(client.Close)
	return &changelogCopy{f: f, client: client, rows: map[int64]int64{}, next: map[int32]int64{}}
}

func (c *changelogCopy) text() string {
	var lines []string
	for k, v := range c.rows {
		lines = append(lines, fmt.Sprintf("[%d,%d]", k, v))
	}
	return sortedRows(strings.Join(lines, " "))
}

// reach consumes until the copy has some rows.
func (c *changelogCopy) reach(want string) {
	t := c.f.t
	t.Helper()
	for c.text() != want {
		fetches := c.client.PollFetches(c.f.ctx)
		require.NoError(t, fetches.Err(), "the copy has %s, not %s", c.text(), want)
		for _, r := range fetches.Records() {
			require.GreaterOrEqual(t, r.Offset, c.next[r.Partition])
			c.next[r.Partition] = r.Offset + 1
			k := gjson.GetBytes(r.Key, "k").Int()
			c.rows[k] = gjson.GetBytes(r.Value, "after.v").Int()
			if gjson.GetBytes(r.Value, "op").Str == "d" {
				delete(c.rows, k)
			}
		}
	}
}

// resume returns a second consumer that has the rows and positions of this one.
func (c *changelogCopy) resume() *changelogCopy {
	offsets := map[int32]kgo.Offset{}
	for partition, next := range c.next {
		offsets[partition] = kgo.NoResetOffset().At(next)
	}
	resumed := c.f.copyChangelog(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{changelogOfT: offsets}))
	resumed.rows = maps.Clone(c.rows)
	return resumed
}

func TestTable_AChangelogsConsumerGetsEveryChangeThroughRebuilds(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema = "k int32, v int64"
		f := startTables(t)
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}, Buckets: 3})
		rows := func(from, to, v int) (text string) {
			for k := from; k < to; k++ {
				text += fmt.Sprintf("[%d,%d] ", k, v)
			}
			return text
		}
		for v := range 3 { // so that the changelog is longer than the table
			f.write(schema, rows(0, 12, v))
		}
		running := f.copyChangelog(kgo.ConsumeTopics(changelogOfT))
		running.reach(f.all())
		for i, shape := range []protocol.Reshape{
			{Types: columnsOf("k int64"), Buckets: 1}, {Buckets: 4}, {PartitionBy: []string{"k"}, Buckets: 1}, {}, {PartitionBy: []string{}, Buckets: 2},
		} {
			f.rebuild(shape)
			if i == 2 {
				require.NoError(t, f.DropPartition(f.ctx, "t", "k=0"))
				delete(running.rows, 0)
				running.client.Close()
				running = f.copyChangelog(kgo.ConsumeTopics(changelogOfT))
			}
			f.write(schema, rows(8+i, 14+i, 10+i))
			running.reach(f.all())
		}
	})
}

func TestTable_AConsumerThatIsBehindReadsOnInTheOldTables(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema = "k int64, v int64"
		f := startTableCluster(t)[0]
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}})
		f.write(schema, "[1,1] [2,1] [3,1]")
		stopped := f.copyChangelog(kgo.ConsumeTopics(changelogOfT))
		stopped.reach(f.all())
		admin := kadm.NewClient(stopped.client)
		var committed kadm.Offsets
		committed.AddOffset(changelogOfT, 0, 3, -1)
		require.Eventually(t, func() bool { return admin.CommitAllOffsets(f.ctx, "g", committed) == nil }, patience, poll)
		_, err := f.CheckRebuild(f.ctx, protocol.RebuildTable{Name: "t"})
		require.NoError(t, err)

		for k := 1; k <= 2; k++ { // no later changelog has these deletes
			f.write(schema, fmt.Sprintf("[%d,2]", k))
			f.delete(fmt.Sprintf("[%d]", k))
			f.rebuild(protocol.Reshape{})
		}
		f.write(schema, "[4,1]")
		stopped.resume().reach("[3,1] [4,1]")
		offsets, err := admin.FetchOffsets(f.ctx, "g")
		require.NoError(t, err)
		require.EqualValues(t, 3, offsets[changelogOfT][0].At)

		fresh := f.copyChangelog(kgo.ConsumeTopics(changelogOfT))
		first := fresh.client.PollRecords(f.ctx, 1).Records()[0]
		require.EqualValues(t, 3+3+2+3, first.Offset)

		require.NoError(t, f.DropTable(f.ctx, "t__old_1"))
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			assert.ErrorIs(c, stopped.resume().client.PollFetches(f.ctx).Err(), kerr.OffsetOutOfRange)
		}, patience, poll)
	})
}

func TestTable_ALookupByTimeInAChangelogTopicFindsTheChangesBeforeRebuilds(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema = "k int64, v int64"
		f := startTables(t)
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}})
		client := f.copyChangelog(kgo.ConsumeTopics(changelogOfT)).client
		var records []*kgo.Record
		consume := func(count int) {
			for want := len(records) + count; len(records) < want; {
				fetches := client.PollFetches(f.ctx)
				require.NoError(t, fetches.Err())
				records = append(records, fetches.Records()...)
			}
		}
		check := func(readable []*kgo.Record) {
			times := []int64{0, math.MaxInt64}
			for _, r := range records {
				times = append(times, r.Timestamp.UnixMilli(), r.Timestamp.UnixMilli()+1)
			}
			for _, ms := range times {
				want := [2]int64{records[len(records)-1].Offset + 1, -1}
				if at := slices.IndexFunc(readable, func(r *kgo.Record) bool { return r.Timestamp.UnixMilli() >= ms }); at >= 0 {
					want = [2]int64{readable[at].Offset, readable[at].Timestamp.UnixMilli()}
				}
				listed, err := kadm.NewClient(client).ListOffsetsAfterMilli(f.ctx, ms, changelogOfT)
				require.NoError(t, err)
				require.NoError(t, listed.Error())
				got := listed[changelogOfT][0]
				require.Equal(t, want, [2]int64{got.Offset, got.Timestamp}, "at %d", ms)
			}
		}
		f.write(schema, "[1,1]")
		consume(1)
		for range 2 {
			f.write(schema, "[2,1]")
			f.delete("[2]")
			consume(2)
			check(records)
			f.rebuild(protocol.Reshape{})
			consume(1)
			check(records)
		}
		byTime := func(a, b *kgo.Record) int { return a.Timestamp.Compare(b.Timestamp) }
		require.True(t, slices.IsSortedFunc(records, byTime), "a consumer must not take the copies for outdated changes")
		require.NoError(t, f.DropTable(f.ctx, "t__old_1"))
		check(records[3:])
	})
}

func TestTable_AConsumerDoesNotKeepItsPositionInASwappedTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema = "k int64, v int64"
		f := startTables(t)
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}})
		f.write(schema, "[7,1] [8,1] [9,1]")
		_, err := f.RenameTable(f.ctx, "t", "next")
		require.NoError(t, err)
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}})
		f.write(schema, "[1,1]")
		topicID := func(c require.TestingT, client *kgo.Client) kadm.TopicID {
			listed, err := kadm.NewClient(client).ListTopics(f.ctx, changelogOfT)
			require.NoError(c, err)
			require.NoError(c, listed.Error())
			return listed[changelogOfT].ID
		}
		probe := f.copyChangelog()
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			ends, err := kadm.NewClient(f.copyChangelog().client).ListEndOffsets(f.ctx, changelogOfT)
			require.NoError(c, err)
			require.EqualValues(c, 1, ends[changelogOfT][0].Offset)
		}, patience, poll)
		before := topicID(t, probe.client)

		require.NoError(t, f.SwapTables(f.ctx, "t", "next"))
		require.EventuallyWithT(t, func(c *assert.CollectT) { require.NotEqual(c, before, topicID(c, probe.client)) }, patience, poll)
		probe.next[0] = 1
		require.ErrorIs(t, probe.resume().client.PollFetches(f.ctx).Err(), kerr.OffsetOutOfRange)
		f.copyChangelog(kgo.ConsumeTopics(changelogOfT)).reach("[7,1] [8,1] [9,1]")
	})
}

func TestTable_ARebuiltLakeBeginsWithExactlyTheRowsAtTheSwap(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		for _, key := range [][]string{nil, {"k"}} {
			m := nodetest.New(t)
			nodetest.ShareStore([]*nodetest.Machine{m})
			f := startTablesOn(t, m)
			f.create("k int64", protocol.Options{PrimaryKey: key, Buckets: 2, Lake: true, LakeHistoryMs: 86_400_000, LakeFreshnessMs: 3_600_000})
			f.write("k int64", "[0]")
			rebuilt := make(chan *protocol.Rebuild, 1)
			go func() {
				defer close(rebuilt)
				rebuilt <- f.rebuild(protocol.Reshape{Buckets: 3})
			}()
			for k := 1; len(rebuilt) == 0 && !t.Failed(); k++ {
				f.write("k int64", fmt.Sprintf("[%d]", k))
			}
			old, err := f.Read(f.ctx, (<-rebuilt).OldTable, tableclient.ReadOptions{})
			require.NoError(t, err)
			var want []string
			for old.Next() {
				want = append(want, arrowtest.Lines(old.RecordBatch())...)
			}
			require.NoError(t, old.Err())
			old.Release()

			f.write("k int64", "[-1]")
			status, err := f.SyncTable(f.ctx, "t")
			require.NoError(t, err)
			store, err := dir.Open(m.Wrap(m.FS), m.Config.Store)
			require.NoError(t, err)
			lake := laketest.Open(t, store, status.MetadataLocation[strings.LastIndex(status.MetadataLocation, "lake/default/"):])
			require.ElementsMatch(t, want, lake.Lines(lake.Snapshots[0]))
			if key == nil {
				appended, _ := lake.Appended(0)
				require.ElementsMatch(t, strings.Fields(f.all()), appended)
			}
			require.NoError(t, store.Close())
		}
	})
}

func TestTable_AChangelogsConsumerLosesTheRowsThatARebuildLeavesOut(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const schema = "k int64, v int64"
		f := startTables(t)
		f.create(schema, protocol.Options{PrimaryKey: []string{"k"}, Buckets: 2, Lake: true})
		f.write(schema, "[1,1] [2,2] [3,3] [4,4]")
		consumer := f.copyChangelog(kgo.ConsumeTopics(changelogOfT))
		consumer.reach(f.all())
		f.rebuild(protocol.Reshape{Where: "v > 2"})
		consumer.reach("[3,3] [4,4]")
		lake, err := f.SyncTable(f.ctx, "t")
		require.NoError(t, err)
		require.EqualValues(t, 2, lake.Rows)

		f.machine.CutPower(nodetest.Cut{}) // the buckets replay the deletes, which removed no row
		f = startTablesOn(t, f.machine)
		count, err := f.Count(f.ctx, "t", "")
		require.NoError(t, err)
		require.EqualValues(t, 2, count)
		require.Equal(t, "[3,3] [4,4]", f.all())
	})
}
