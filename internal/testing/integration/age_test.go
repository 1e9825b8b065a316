package integration

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/bufpool"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	ageSchema        = "day int64, k int64, v string"
	ageWriteInterval = 2 * time.Minute
	ageRowsOfWrite   = 16
	ageValueBytes    = 64
	ageRandomKeys    = 500
)

// ageingNode has two logs with a partition for each day, of which one has a lake, keyed tables with rising and with random keys, and
// an object topic with an ingestion. The topic, its table and the changelogs have a retention.
type ageingNode struct {
	*ingestRig
	random    *rand.Rand
	dayLength time.Duration
	day       int64
	writers   map[string]*tableclient.Writer
	rows      map[string]int64 // written to each table
	// snapshots counts those of keyed tables before the last restart.
	snapshots float64
}

func newAgeingNode(t *testing.T, dayLength time.Duration) *ageingNode {
	retentionMs := dayLength.Milliseconds() / 4
	n := &ageingNode{random: rand.New(rand.NewPCG(sweep.Seed(t), 0)), dayLength: dayLength, rows: map[string]int64{}}
	n.ingestRig = newIngestRig(t, 2, func(c *node.Config) {
		c.Store = ageStore
		c.TopicDefaults = map[string]string{"tidemark.storage": "object", "retention.ms": fmt.Sprint(retentionMs)}
		// So that the caches are full early, and hide no growth of the heap.
		c.Streams.CacheWALSize = 4 << 20
		c.Streams.CacheBlockSize = 1 << 20
		c.Streams.CacheIndexSize = 1 << 20
	})
	for name, options := range map[string]protocol.Options{
		"log":    {PartitionBy: []string{"day"}},
		"lake":   {PartitionBy: []string{"day"}, Lake: true, LogRetentionMs: retentionMs},
		"rising": {PrimaryKey: []string{"k"}, RetentionMs: retentionMs, Compression: "lz4"},
		"random": {PrimaryKey: []string{"k"}, RetentionMs: retentionMs},
		"rows":   {RetentionMs: retentionMs},
	} {
		n.must(n.tables.CreateTable(n.ctx, name, arrowtest.Schema(ageSchema), options))
	}
	n.create(protocol.IngestionSpec{})
	n.writers = map[string]*tableclient.Writer{}
	t.Cleanup(n.closeWriters)
	return n
}

func (n *ageingNode) closeWriters() {
	for _, w := range n.writers {
		require.NoError(n.t, w.Close())
	}
	clear(n.writers)
}

func (n *ageingNode) randomValue() string {
	value := make([]byte, ageValueBytes/2)
	for i := range value {
		value[i] = byte(n.random.Uint32())
	}
	return hex.EncodeToString(value)
}

func (n *ageingNode) nextRows(table string, count int, value func() string) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrowtest.Schema(ageSchema))
	for range count {
		key := n.rows[table]
		if table == "random" {
			key = n.random.Int64N(ageRandomKeys)
		}
		n.rows[table]++
		b.Field(0).(*array.Int64Builder).Append(n.day)
		b.Field(1).(*array.Int64Builder).Append(key)
		b.Field(2).(*array.StringBuilder).Append(value())
	}
	return b.NewRecordBatch()
}

func (n *ageingNode) write(table string, count int, value func() string) {
	if n.writers[table] == nil {
		w, err := n.tables.NewWriter(n.ctx, table, tableclient.WriterOptions{})
		require.NoError(n.t, err)
		n.writers[table] = w
	}
	require.NoError(n.t, n.writers[table].Write(n.nextRows(table, count, value)))
	require.NoError(n.t, n.writers[table].Flush())
}

func (n *ageingNode) writeEverywhere(logRows int) {
	n.write("log", logRows, n.randomValue)
	n.write("lake", logRows, n.randomValue)
	n.write("rising", ageRowsOfWrite, n.randomValue)
	n.write("random", ageRowsOfWrite, n.randomValue)
	var records []*kgo.Record
	for i := range int32(ageRowsOfWrite) {
		records = append(records, &kgo.Record{Topic: "t", Partition: i % 2, Value: fmt.Appendf(nil, `{"day":%d,"v":%q}`, n.day, n.randomValue())})
	}
	require.NoError(n.t, n.kafka.ProduceSync(n.ctx, records...).FirstErr())
}

// writeBurst adds so many rising keys that their flush becomes a file of its own.
func (n *ageingNode) writeBurst() {
	value := strings.Repeat("a", 8000)
	n.write("rising", 600, func() string { return value })
}

// liveDay writes at the usual pace for a whole day.
func (n *ageingNode) liveDay() {
	n.day++
	ticks := time.NewTicker(ageWriteInterval)
	defer ticks.Stop()
	for range n.dayLength / ageWriteInterval {
		n.writeEverywhere(ageRowsOfWrite)
		<-ticks.C
	}
}

// skipDay adds a day's partitions, and some snapshots of each keyed table, within a minute. Three years at the usual pace would take hours.
func (n *ageingNode) skipDay(snapshots int) {
	n.day++
	n.writeEverywhere(16 * ageRowsOfWrite)
	if n.day%20 == 0 {
		n.writeBurst()
	}
	for _, table := range []string{"rising", "random"} {
		described, err := n.tables.DescribeTable(n.ctx, table)
		require.NoError(n.t, err)
		bucket := described.Buckets[0].Bucket
		for range snapshots {
			n.write(table, 1, n.randomValue)
			state, err := n.tables.DescribeBucket(n.ctx, bucket)
			require.NoError(n.t, err)
			n.must(n.tables.Trim(n.ctx, bucket, state.HighWatermark)) // which needs a snapshot
		}
	}
	<-time.After(time.Minute)
}

// restart returns the requests to the store until everything has been written once more.
func (n *ageingNode) restart(stop func()) (requests float64) {
	n.closeWriters()
	n.snapshots += n.total("tidemark_tablet_kv_snapshots_total")
	stop()
	require.NoError(n.t, n.tables.Close())
	n.start()
	n.writeEverywhere(ageRowsOfWrite)
	n.must(n.tables.SyncTable(n.ctx, "lake"))
	<-time.After(100 * time.Millisecond) // for the downloads of snapshots, which go on in the background
	return n.total(requestsMetric)
}

// ageFigures describes a node at one age.
type ageFigures struct {
	// Day has by how much some counters rise in a day.
	Day map[string]float64
	// HeapBefore and Heap are the live bytes at that day's beginning and end.
	HeapBefore, Heap float64
	Goroutines       float64
	StartRequests    float64
	Stored           storedFigures
}

func (n *ageingNode) measure() ageFigures {
	n.writeBurst()
	n.liveDay() // until retention and compaction are in their steady state
	f := ageFigures{Day: map[string]float64{}, HeapBefore: liveHeap()}
	for _, metric := range []string{requestsMetric, "tidemark_objstore_sent_bytes_total", "tidemark_objstore_received_bytes_total", "tidemark_meta_entry_bytes_total"} {
		f.Day[metric] = -n.total(metric)
	}
	n.liveDay()
	for metric := range f.Day {
		f.Day[metric] += n.total(metric)
	}
	f.Heap = liveHeap()
	f.Goroutines = n.total("go_goroutines")
	awaitJobs(n.ctx, n.t, n.kafka, jobapi.Request{ProblemsOnly: true}, "")
	f.StartRequests = n.restart(func() {
		n.Stop()
		f.Stored = measureStored(n.t, n.Machine)
	})
	n.t.Logf("day %d, after %.0f snapshots: %+v", n.day, n.snapshots, f)
	return f
}

func TestAge_ADayOfAnOldNodeCostsWhatAnEarlyOneDid(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		bufpool.Poison = false // it would take most of the time
		sampleHeapFinely()
		days, snapshotsOfDay := sweep.Count(32, 1095), sweep.Count(1, 5)
		n := newAgeingNode(t, time.Duration(sweep.Count(1, 24))*time.Hour)
		early := n.measure()
		for day := range days {
			n.skipDay(snapshotsOfDay)
			switch day % 200 {
			case 2:
				t.Logf("day %d: %.0f bytes of live heap", n.day, liveHeap())
				n.restart(n.Stop)
			case 6:
				n.restart(func() { n.CutPower(nodetest.Cut{Keep: 1}) })
			}
		}
		late := n.measure()
		require.GreaterOrEqual(t, n.snapshots, float64(2*days*snapshotsOfDay))

		const allowed = 1.5
		for metric := range early.Day {
			assert.LessOrEqual(t, late.Day[metric], allowed*early.Day[metric], metric)
		}
		assert.LessOrEqual(t, late.StartRequests, allowed*early.StartRequests, "requests of a start")
		assert.LessOrEqual(t, late.Goroutines, allowed*early.Goroutines, "goroutines")
		assert.LessOrEqual(t, late.Stored.LargestValue, allowed*early.Stored.LargestValue, late.Stored.LargestKey)

		// What is kept may grow with the partitions and rows that are retained.
		partitions := float64(2 * days)
		rowBytes := float64(n.rows["log"]+n.rows["lake"]+n.rows["rising"]) * (ageValueBytes + 16)
		assert.LessOrEqual(t, late.Stored.KeyedFiles, 40.0, "files of keyed tables")
		assert.LessOrEqual(t, late.Stored.Objects, allowed*early.Stored.Objects+partitions, "objects")
		assert.LessOrEqual(t, late.Stored.Bytes, allowed*(early.Stored.Bytes+rowBytes), "bytes in the store")
		assert.LessOrEqual(t, late.Stored.MetadataBytes, allowed*early.Stored.MetadataBytes+partitions*1024, "bytes of metadata")
		assert.LessOrEqual(t, late.Heap, allowed*early.Heap+partitions*8192, "live heap")
		assert.LessOrEqual(t, late.Heap-late.HeapBefore, float64(4<<20), "growth of the heap in a day")

		for _, table := range []string{"log", "lake", "rising"} {
			assert.Len(t, n.read(table, "k"), int(n.rows[table]), table)
		}
	})
}
