package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
)

func (r *ingestRig) logStart(topic string) int64 {
	starts, err := r.admin.ListStartOffsets(r.ctx, topic)
	start, found := starts.Lookup(topic, 0)
	if err != nil || !found || start.Err != nil {
		return -1
	}
	return start.Offset
}

func (r *ingestRig) awaitLogStart(topic string, atLeast int64) {
	r.t.Helper()
	require.Eventually(r.t, func() bool { return r.logStart(topic) >= atLeast }, patience, 10*time.Millisecond, topic)
}

// expiringSource makes topics whose records expire at once.
type expiringSource struct {
	// create returns the topic for a name.
	create func(r *ingestRig, name string) string
	append func(r *ingestRig, name string, id int, padding string)
}

func expiringTopics(settings ...string) expiringSource {
	return expiringSource{
		create: func(r *ingestRig, name string) string {
			config := map[string]*string{"retention.ms": new("1")}
			for _, setting := range settings {
				key, value, _ := strings.Cut(setting, "=")
				config[key] = &value
			}
			r.must(r.admin.CreateTopic(r.ctx, 1, 1, config, name))
			return name
		},
		append: func(r *ingestRig, name string, id int, padding string) {
			record := &kgo.Record{Topic: name, Value: fmt.Appendf(nil, `{"id":%d,"padding":%q}`, id, padding)}
			require.NoError(r.t, r.kafka.ProduceSync(r.ctx, record).FirstErr())
		},
	}
}

var expiringChangelogs = expiringSource{
	create: func(r *ingestRig, name string) string {
		options := protocol.Options{PrimaryKey: []string{"id"}, RetentionMs: 1}
		r.must(r.tables.CreateTable(r.ctx, name, columns(r.t, "id int64, padding string").Schema, options))
		r.awaitLogStart("default."+name, 0)
		return "default." + name
	},
	append: func(r *ingestRig, name string, id int, padding string) {
		text := fmt.Sprintf(`[{"id":%d,"padding":%q}]`, id, padding)
		rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, columns(r.t, "id int64, padding string").Schema, strings.NewReader(text))
		require.NoError(r.t, err)
		r.write(name, rows)
	},
}

func TestIngest_RetentionByAgeWaitsForUnreadRecordsUpToASize(t *testing.T) {
	const holdBytes = 8 << 10
	t.Parallel()
	for name, source := range map[string]expiringSource{
		"disk":      expiringTopics("segment.ms=1"),
		"tiered":    expiringTopics("segment.ms=1", "remote.storage.enable=true"),
		"object":    expiringTopics("tidemark.storage=object"),
		"changelog": expiringChangelogs,
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1, func(c *node.Config) {
					c.IngestHoldBytes = holdBytes
					c.InitialTaskDelay = time.Millisecond
					c.RetentionCheck = 20 * time.Millisecond
					c.TierInterval = 20 * time.Millisecond
				})
				held, unread := source.create(r, "held"), source.create(r, "unread")
				r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: held, Table: "rows"}))
				r.must(r.tables.PauseIngestion(r.ctx, "i"))
				source.append(r, "held", 0, "")
				for id := range 2 { // so that a whole round of retention has passed
					source.append(r, "unread", id, "")
					r.awaitLogStart(unread, int64(id+1))
				}
				require.Zero(t, r.logStart(held))

				for id := 1; id <= 3; id++ {
					<-time.After(poll) // records of one instant would share a segment, and waiting for retention may take no time
					source.append(r, "held", id, incompressible(2*holdBytes))
					r.awaitLogStart(held, int64(id))
				}
				r.resume(protocol.ResumeIngestion{})
				i := r.caughtUp()
				require.EqualValues(t, 3, i.Missed)
				require.Equal(t, []string{`{"id":3}`}, r.read("rows", "id"))
				r.awaitLogStart(held, 4)
			})
		})
	}
}

// measuredDisk has 64 MiB, of which free are.
type measuredDisk struct {
	vfs.FS
	free *atomic.Int64
}

func (d measuredDisk) Space(string) (free, total int64, err error) {
	return d.free.Load(), 64 << 20, nil
}

func TestIngest_AStoppedIngestionStopsOnlyTheWritersOfItsSourceAndCatchesUp(t *testing.T) {
	const reserve, recordBytes = 1 << 20, 100 << 10
	t.Parallel()
	for name, source := range map[string]expiringSource{
		"disk": expiringTopics(), "object": expiringTopics("tidemark.storage=object"), "changelog": expiringChangelogs,
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				var free atomic.Int64
				free.Store(32 << 20)
				r := newIngestRig(t, 1, func(c *node.Config) { c.DiskReserve = reserve })
				r.Stop()
				r.Wrap = func(fs vfs.FS) vfs.FS { return measuredDisk{fs, &free} }
				r.start()
				held := source.create(r, "held")
				source.create(r, "other")
				r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: held, Table: "rows"}))
				r.must(r.tables.PauseIngestion(r.ctx, "i"))
				for id := range 4 {
					source.append(r, "held", id, incompressible(recordBytes))
				}

				fillDisk := func() {
					<-time.After(2 * time.Minute) // for the job's progress to be saved, and for uploads, which need space too
					free.Store(reserve + recordBytes)
					<-time.After(2 * time.Second)
				}
				fillDisk()
				if name == "changelog" {
					writer, err := r.tables.NewWriter(r.ctx, "held", tableclient.WriterOptions{})
					require.NoError(t, err)
					rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, columns(t, "id int64").Schema, strings.NewReader(`[{"id":9}]`))
					require.NoError(t, err)
					require.ErrorContains(t, errors.Join(writer.Write(rows), writer.Close()), "has yet to read")
				} else {
					producer, err := newKafkaClient(kgo.SeedBrokers(r.Addr()), kgo.DisableIdempotentWrite(), kgo.RecordRetries(1))
					require.NoError(t, err)
					defer producer.Close()
					require.ErrorIs(t, producer.ProduceSync(r.ctx, &kgo.Record{Topic: held}).FirstErr(), kerr.KafkaStorageError)
				}
				source.append(r, "other", 0, "")

				free.Store(reserve + 8<<20) // for the job's rows
				r.resume(protocol.ResumeIngestion{})
				require.EqualValues(t, 4, r.caughtUp().Records)
				fillDisk()
				source.append(r, "held", 4, "")
			})
		})
	}
}

func incompressible(bytes int) string {
	var text strings.Builder
	for text.Len() < 2*bytes {
		text.WriteString(rand.Text())
	}
	return text.String()
}

func TestIngest_AnIngestionOfAChangelogMissesNothingThroughARebuild(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, func(c *node.Config) {
			c.InitialTaskDelay = time.Millisecond
			c.RetentionCheck = 20 * time.Millisecond
		})
		source := expiringChangelogs
		held, unread := source.create(r, "held"), source.create(r, "unread")
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: held, Table: "rows"}))
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		source.append(r, "held", 1, "")
		started, err := r.tables.RebuildTable(r.ctx, protocol.RebuildTable{Name: "held"})
		require.NoError(t, err)
		r.must(r.tables.AwaitRebuild(r.ctx, started, nil))
		source.append(r, "held", 2, "")
		for id := range 2 { // so that a whole round of retention has passed
			source.append(r, "unread", id, "")
			r.awaitLogStart(unread, int64(id+1))
		}

		r.resume(protocol.ResumeIngestion{})
		i := r.caughtUp()
		require.Zero(t, i.Missed)
		require.EqualValues(t, 3, i.Records)
		require.Empty(t, r.warnings())
		r.awaitLogStart(held, 3)
	})
}

func TestIngest_TheOldTablesOfRebuildsStayUntilAnIngestionHasReadTheirChanges(t *testing.T) {
	const keepOld = 5 * time.Minute
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		source := expiringChangelogs
		held := source.create(r, "held")
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: held, Table: "rows"}))
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		source.append(r, "held", 1, "")
		var old []string
		for range 2 { // the second table gets only the delete of the row
			body := protocol.RebuildTable{Name: "held", Where: "id > 1", KeepOldMs: keepOld.Milliseconds()}
			started, err := r.tables.RebuildTable(r.ctx, body)
			require.NoError(t, err)
			done, err := r.tables.AwaitRebuild(r.ctx, started, nil)
			require.NoError(t, err)
			old = append(old, done.OldTable)
		}
		keptLater := func() (kept int) {
			<-time.After(keepOld + 2*time.Minute)
			for _, name := range old {
				if _, err := r.tables.DescribeTable(r.ctx, name); err == nil {
					kept++
				}
			}
			return kept
		}
		require.Equal(t, 2, keptLater())

		r.resume(protocol.ResumeIngestion{})
		i := r.caughtUp()
		require.Zero(t, i.Missed)
		require.EqualValues(t, 2, i.Records)
		require.Zero(t, keptLater())
	})
}

func TestIngest_APausedPatternHoldsATopicThatIsCreatedMeanwhile(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, func(c *node.Config) {
			c.InitialTaskDelay = time.Millisecond
			c.RetentionCheck = 20 * time.Millisecond
		})
		require.NoError(t, r.createPattern(`held.*`, "rows", protocol.Place{}))
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		source := expiringTopics("segment.ms=1")
		source.create(r, "held")
		source.create(r, "unread")
		<-time.After(time.Minute) // a pattern looks for topics from time to time
		source.append(r, "held", 0, "")
		for id := range 2 { // so that a whole round of retention has passed
			source.append(r, "unread", id, "")
			r.awaitLogStart("unread", int64(id+1))
		}
		require.Zero(t, r.logStart("held"))
		member, err := r.tables.DescribeIngestion(r.ctx, "i:held")
		require.NoError(t, err)
		require.Equal(t, protocol.IngestionPaused, member.State)

		r.resume(protocol.ResumeIngestion{})
		r.await(func(i *protocol.Ingestion) bool { return i.Records == 1 })
		r.awaitLogStart("held", 1)
	})
}

func TestIngest_CompactionWaitsForUnreadRecords(t *testing.T) {
	t.Parallel()
	for _, storage := range []string{"disk", "object"} {
		t.Run(storage, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1, func(c *node.Config) { c.Cleaner.Backoff = poll })
				source := expiringTopics("cleanup.policy=compact", "segment.ms=1", "min.cleanable.dirty.ratio=0", "tidemark.storage="+storage)
				add := func(topic string) {
					record := &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte(`{"k":1,"n":1}`)}
					require.NoError(t, r.kafka.ProduceSync(r.ctx, record).FirstErr())
				}
				// awaitCompaction adds records, each in a segment of its own, until a pass has removed one.
				awaitCompaction := func(topics ...string) (added int) {
					require.Eventually(t, func() bool {
						for _, topic := range topics {
							add(topic)
						}
						added++
						return len(r.read("kafka."+topics[0], "offset")) < added
					}, patience, poll)
					return added
				}
				options := protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}}
				spec := protocol.IngestionSpec{Name: "i", Topic: source.create(r, "held"), Table: "rows", Format: "json", Options: options}
				created, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec})
				require.NoError(t, err)
				require.Contains(t, created.Warning, "compacted")
				r.must(r.tables.PauseIngestion(r.ctx, "i"))
				total := awaitCompaction(source.create(r, "first"), "held") + awaitCompaction(source.create(r, "second"), "held")

				r.resume(protocol.ResumeIngestion{})
				r.caughtUp()
				require.Equal(t, []string{fmt.Sprintf(`{"n":%d}`, total)}, r.read("rows", "n"))
				require.Empty(t, r.warnings())
				require.Eventually(t, func() bool { return len(r.read("kafka.held", "offset")) < total }, patience, poll)
				_, err = r.startRebuild(protocol.RebuildIngestion{}, `{}`)
				require.ErrorContains(t, err, "the topic is compacted")
			})
		})
	}
}
