package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *ingestRig) alter(settings string) error {
	body := protocol.AlterIngestion{Name: "i"}
	require.NoError(r.t, json.Unmarshal([]byte(settings), &body.Set))
	_, err := r.tables.AlterIngestion(r.ctx, body)
	return err
}

func (r *ingestRig) widen(text string) {
	r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Widen: columns(r.t, text)}))
}

func (r *ingestRig) replayed() protocol.IngestionReplay {
	r.t.Helper()
	return *r.await(func(i *protocol.Ingestion) bool { return !i.Replay.Running }).Replay
}

func (r *ingestRig) replay() protocol.IngestionReplay {
	r.t.Helper()
	r.must(r.tables.ReplayIngestion(r.ctx, "i"))
	return r.replayed()
}

func (r *ingestRig) reasons() string {
	return strings.Join(r.read("rows_errors", "offset", "reason"), " ")
}

// narrow makes a number above 127 an error, until the column is widened.
func narrow(t *testing.T, options protocol.Options) protocol.IngestionSpec {
	return protocol.IngestionSpec{Schema: columns(t, "n int8"), Options: options, Strict: true}
}

func TestIngest_AWrongFormatIsMendedByAlterAndReplay(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n":1}`, "garbage", `{"n":2}`)
		r.create(protocol.IngestionSpec{Format: "avro"})
		require.EqualValues(t, 3, r.caughtUp().Errors)
		for settings, want := range map[string]string{
			`{"Table":"other"}`: "cannot be altered", `{"colour":1}`: "unknown field", `{"format":"xml"}`: "unknown format", `{"subject":"s"}`: "does not exist", `{}`: "nothing to alter",
		} {
			require.ErrorContains(t, r.alter(settings), want)
		}
		require.NoError(t, r.alter(`{"format":null,"include":["offset"]}`))
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		require.Equal(t, protocol.IngestionReplay{Moved: 2, Kept: 1}, r.replay())
		require.Equal(t, protocol.IngestionReplay{Moved: 2, Kept: 1}, r.replay())
		r.produce(0, `{"n":3}`)
		r.resume(protocol.ResumeIngestion{})
		r.caughtUp()
		require.Equal(t, []string{`{"_offset":0,"n":1}`, `{"_offset":2,"n":2}`, `{"_offset":3,"n":3}`}, r.read("rows"))
		require.Equal(t, []string{`{"offset":1}`}, r.read("rows_errors", "offset"))
		require.ErrorContains(t, r.alter(`{"options":{"primary_key":["n"]}}`), "ingest into a new table")
		require.ErrorContains(t, r.alter(`{"options":{"retention_ms":60000}}`), "table alter")
	})
}

func TestIngest_AlterMendsTheKeyOfATableThatCouldNotBeCreated(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"id":1}`, `{"id":1}`)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"di"}}})
		r.stopped(protocol.IngestionFailing, "do not go with the options")
		require.NoError(t, r.alter(`{"options":{"primary_key":["id"]}}`))
		r.caughtUp()
		require.Equal(t, []string{`{"id":1}`}, r.read("rows"))
	})
}

func TestIngest_AReplayStoresEachRecordOnceThroughPowerCuts(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(narrow(t, protocol.Options{Buckets: 2}))
		var want []string
		for partition := range int32(2) {
			values := []string{`{"n":1}`}
			for n := range 50 {
				values = append(values, fmt.Sprintf(`{"n":%d}`, 1000+100*int(partition)+n))
			}
			want = append(want, values...)
			r.produce(partition, append(values, "garbage")...)
		}
		r.caughtUp()
		r.widen("n int64")
		r.must(r.tables.ReplayIngestion(r.ctx, "i"))
		// Each cut comes after one more step: the new errors, the rows, and the deletion.
		for step, isReached := range []func() bool{
			func() bool { return true },
			func() bool { return len(r.read("rows_errors", "offset")) != 102 },
			func() bool { return len(r.read("rows")) > 2 },
		} {
			require.Eventually(t, isReached, patience, time.Millisecond)
			r.CutPower(nodetest.Cut{Seed: uint64(step), Keep: 0.5})
			r.start()
		}
		require.Equal(t, protocol.IngestionReplay{Moved: 100, Kept: 2}, r.replayed())
		require.ElementsMatch(t, want, r.read("rows"))
		require.Len(t, r.read("rows_errors", "offset"), 2)
	})
}

func TestIngest_ARejectedRecordThatFitsWhenItIsReadAgainWaitsForTheReplay(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{}))
		r.produce(0, `{"n":1}`, `{"n":1000}`)
		r.caughtUp()
		r.widen("n int64")
		r.CutPower(nodetest.Cut{}) // mostly before the progress is saved
		r.start()
		r.caughtUp()
		require.Equal(t, []string{`{"n":1}`}, r.read("rows"))
		r.replay()
		require.Equal(t, []string{`{"n":1}`, `{"n":1000}`}, r.read("rows"))
	})
}

func TestIngest_AReplayOverwritesNoNewerRowAndRevivesNoDeletedOne(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		r.produce(0, `{"k":"expired","n":1000}`, `{"k":"alone","n":1}`, `{"k":"alone","n":1000}`, `{"k":"twice","n":1000}`, `{"k":"twice","n":2000}`,
			`{"k":"updated","n":1000}`, `{"k":"updated","n":2}`, `{"k":"deleted","n":1000}`, "deleted=", `{"k":"elsewhere","n":1000}`, `{"k":"written","n":1000}`)
		r.produce(1, `{"k":"elsewhere","n":3}`)
		r.caughtUp()
		byHand, _, err := array.RecordFromJSON(memory.DefaultAllocator, columns(t, "k string, n int8").Schema, strings.NewReader(`[{"k":"written","n":4}]`))
		require.NoError(t, err)
		r.write("rows", byHand)
		r.deleteRecords(1)
		r.widen("n int64")
		for range 2 {
			require.Equal(t, protocol.IngestionReplay{Moved: 3, Kept: 5, Superseded: 4}, r.replay())
			require.ElementsMatch(t, []string{
				`{"k":"alone","n":1000}`, `{"k":"twice","n":2000}`, `{"k":"updated","n":2}`, `{"k":"elsewhere","n":3}`, `{"k":"written","n":4}`,
			}, r.read("rows"))
		}
		for _, reason := range []string{"no longer has it", "record at offset 6", "record at offset 8", "in partition 1", "written to the table"} {
			require.Contains(t, r.reasons(), reason)
		}
	})
}

func TestIngest_AReplayAddsToASumInAnyOrderAndKeepsTheRowOfAGap(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}}))
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		require.Eventually(t, func() bool { return strings.Contains(r.metrics(), `tidemark_ingest_paused{ingestion="i"} 1`) }, patience, 10*time.Millisecond)
		r.produce(0, `{"k":1,"n":7}`, `{"k":1,"n":1000}`, `{"k":1,"n":1}`)
		r.deleteRecords(1)
		r.resume(protocol.ResumeIngestion{})
		r.caughtUp()
		r.widen("n int64")
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Kept: 1}, r.replay())
		require.Equal(t, []string{`{"k":1,"n":1001}`}, r.read("rows"))
		require.Contains(t, r.reasons(), "offsets 0 to 0 were deleted")
	})
}

func TestIngest_AnIngestionStartsWhereAGroupOrAListOfOffsetsSays(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.produce(0, `{"n":0}`, `{"n":1}`, `{"n":2}`)
		r.produce(1, `{"n":10}`, `{"n":11}`)
		r.must(r.admin.CommitOffsets(r.ctx, "sink", kadm.OffsetsList{{Topic: "t", Partition: 0, At: 2, LeaderEpoch: -1}}.Offsets()))
		create := func(from protocol.Place) error {
			_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: "t", Table: "rows", From: from})
			return err
		}
		for want, from := range map[string]protocol.Place{
			"has committed no offset":        {Group: "other"},
			`partition 1 of topic "t" needs`: {Offsets: &protocol.PartitionOffsets{0: 1}},
			"has no partition 2":             {Offsets: &protocol.PartitionOffsets{0: 1, 1: 1, 2: 1}},
			"offsets 0 to 2, not 3":          {Offsets: &protocol.PartitionOffsets{0: 1, 1: 3}},
			"a place is one of":              {Group: "sink", Offset: new(int64)},
		} {
			require.ErrorContains(t, create(from), want)
		}
		require.NoError(t, create(protocol.Place{Group: "sink"}))
		r.caughtUp()
		require.ElementsMatch(t, []string{`{"n":2}`, `{"n":10}`, `{"n":11}`}, r.read("rows"))
		r.resume(protocol.ResumeIngestion{From: &protocol.Place{Offsets: &protocol.PartitionOffsets{1: 1}}})
		r.caughtUp()
		require.ElementsMatch(t, []string{`{"n":2}`, `{"n":10}`, `{"n":11}`, `{"n":11}`}, r.read("rows"))
	})
}

func TestIngest_AnOversizedRecordIsRejectedWithoutItsContent(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.must(r.admin.AlterTopicConfigs(r.ctx, []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("50000000")}}, "t"))
		send := func(partition int32, codec kgo.CompressionCodec, size int) {
			producer, err := newKafkaClient(kgo.SeedBrokers(r.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(),
				kgo.ProducerBatchMaxBytes(50_000_000), kgo.ProducerBatchCompression(codec))
			require.NoError(t, err)
			defer producer.Close()
			promise := kgo.AbortingFirstErrPromise(producer)
			for _, value := range [][]byte{[]byte(`{"n":1}`), slices.Repeat([]byte("x"), size), []byte(`{"n":2}`)} {
				producer.Produce(r.ctx, &kgo.Record{Topic: "t", Partition: partition, Value: value}, promise.Promise())
			}
			require.NoError(t, producer.Flush(r.ctx))
			require.NoError(t, promise.Err())
		}
		r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "n int64").Schema, protocol.Options{}))
		r.create(protocol.IngestionSpec{})
		for partition, size := range []int{17 << 20, 33 << 20} {
			send(int32(partition), []kgo.CompressionCodec{kgo.Lz4Compression(), kgo.NoCompression()}[partition], size)
			r.caughtUp()
		}
		require.Equal(t, []string{`{"n":1}`, `{"n":2}`, `{"n":1}`, `{"n":2}`}, r.read("rows"))
		require.Equal(t, slices.Repeat([]string{`{"offset":1,"value":null}`}, 2), r.read("rows_errors", "offset", "value"))
		require.Equal(t, protocol.IngestionReplay{Kept: 2}, r.replay())
	})
}

func (r *ingestRig) write(table string, rows arrow.RecordBatch) {
	writer, err := r.tables.NewWriter(r.ctx, table, tableclient.WriterOptions{})
	require.NoError(r.t, err)
	require.NoError(r.t, writer.Write(rows))
	require.NoError(r.t, writer.Close())
}

func TestIngest_AReplayOverwritesNoRowOfAnotherIngestionAndNoneThatTheChangelogHasLost(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		r.produce(0, `{"k":"first","n":1}`, `{"k":"shared","n":1000}`, `{"k":"own","n":1000}`, `{"k":"own","n":100000}`, `{"k":"late","n":10000000000}`)
		r.caughtUp()
		r.must(r.admin.CreateTopic(r.ctx, 1, 1, nil, "u"))
		require.NoError(t, r.kafka.ProduceSync(r.ctx, &kgo.Record{Topic: "u", Value: []byte(`{"k":"shared","n":2}`)}).FirstErr())
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "other", Topic: "u", Table: "rows", SharedKeys: true}))
		require.Eventually(t, func() bool { return len(r.read("rows")) == 2 }, patience, 10*time.Millisecond)
		for _, column := range []string{"n int16", "n int32"} { // what the first replay wrote does not hold back the second
			r.widen(column)
			r.replay()
		}
		want := []string{`{"k":"first","n":1}`, `{"k":"own","n":100000}`, `{"k":"shared","n":2}`}
		require.ElementsMatch(t, want, r.read("rows"))
		require.Contains(t, r.reasons(), "written to the table")

		described, err := r.tables.DescribeTable(r.ctx, "rows")
		require.NoError(t, err)
		r.must(r.tables.Trim(r.ctx, described.Buckets[0].Bucket, 3))
		r.widen("n int64")
		require.EqualValues(t, 2, r.replay().Kept)
		require.ElementsMatch(t, want, r.read("rows"))
		require.Contains(t, r.reasons(), "changelog does not go back")
	})
}

func TestIngest_AReplayKnowsWhichChangesLeftTheChangelog(t *testing.T) {
	removals := map[string]func(*ingestRig){
		"purge": func(r *ingestRig) { r.must(r.tables.PurgeTable(r.ctx, "rows")) },
		"trim": func(r *ingestRig) {
			described, err := r.tables.DescribeTable(r.ctx, "rows")
			require.NoError(r.t, err)
			r.must(r.tables.Trim(r.ctx, described.Buckets[0].Bucket, 2))
		},
		"a retention that was lengthened since": func(r *ingestRig) {
			described, err := r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{RetentionMs: new(int64(1))})
			require.NoError(r.t, err)
			require.Eventually(r.t, func() bool {
				state, err := r.tables.DescribeBucket(r.ctx, described.Buckets[0].Bucket)
				return err == nil && state.LogStart == 2
			}, patience, 10*time.Millisecond)
			r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{RetentionMs: new(time.Hour.Milliseconds())}))
		},
	}
	for name, remove := range removals {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}, RetentionMs: time.Hour.Milliseconds()}))
				r.produce(0, `{"k":"first","n":1}`, `{"k":"shared","n":1000}`)
				r.caughtUp()
				r.must(r.admin.CreateTopic(r.ctx, 1, 1, nil, "u"))
				require.NoError(t, r.kafka.ProduceSync(r.ctx, &kgo.Record{Topic: "u", Value: []byte(`{"k":"shared","n":2}`)}).FirstErr())
				r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "other", Topic: "u", Table: "rows", SharedKeys: true}))
				require.Eventually(t, func() bool { return len(r.read("rows")) == 2 }, patience, 10*time.Millisecond)
				remove(r)
				tick()
				later := &kgo.Record{Topic: "t", Value: []byte(`{"k":"later","n":1000}`)}
				require.NoError(t, r.kafka.ProduceSync(r.ctx, later).FirstErr())
				r.caughtUp()

				r.widen("n int16")
				require.EqualValues(t, 1, r.replay().Kept)
				require.ElementsMatch(t, []string{`{"k":"first","n":1}`, `{"k":"shared","n":2}`, `{"k":"later","n":1000}`}, r.read("rows"))
				require.Contains(t, r.reasons(), "changelog does not go back")
			})
		})
	}
}

func TestIngest_AReplayTakesTheErrorsFromBeforeANewStartThatWereNotReadAgain(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "n int8").Schema, protocol.Options{}))
		r.create(narrow(t, protocol.Options{}))
		r.produce(0, `{"n":1000}`, `{"n":1001}`, `{"n":1002}`)
		r.caughtUp()
		r.resume(protocol.ResumeIngestion{From: &protocol.Place{Offset: new(int64(2))}})
		r.caughtUp()
		r.widen("n int64")
		r.resume(protocol.ResumeIngestion{From: &protocol.Place{Offset: new(int64(1))}})
		r.caughtUp()
		for range 2 {
			require.Equal(t, protocol.IngestionReplay{Moved: 1}, r.replay())
			require.ElementsMatch(t, []string{`{"n":1000}`, `{"n":1001}`, `{"n":1002}`}, r.read("rows"))
		}
	})
}

func TestIngest_AReplayLeavesARecordOfWhichSomeRowsAreStored(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		options := protocol.Options{PrimaryKey: []string{"k"}, PartitionBy: []string{"k"}, Aggregates: map[string]string{"n": "sum"}}
		r.create(protocol.IngestionSpec{Schema: columns(t, "k int64, n int8"), Options: options})
		r.produce(0, `{"k":1,"n":100}`, `[{"k":1,"n":100},{"k":2,"n":1}]`, `[{"k":1,"n":50},{"k":1,"n":50}]`)
		require.EqualValues(t, 2, r.caughtUp().Errors)
		r.widen("n int64")
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Kept: 1}, r.replay())
		require.ElementsMatch(t, []string{`{"k":1,"n":200}`, `{"k":2,"n":1}`}, r.read("rows"))
		require.Contains(t, r.reasons(), "may have stored some of its rows")
	})
}

func TestIngest_AnIngestionThatIsCreatedAgainReplaysTheErrorsThatItDidNotReadAgain(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		createAgain := func(from int64) {
			require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
			spec := protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Strict: true}
			r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec, From: protocol.Place{Offset: &from}}))
			r.caughtUp()
		}
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		r.produce(0, `{"k":"own","n":1}`, `{"k":"own","n":1000}`, `{"k":"written","n":1000}`, `{"k":"again","n":1000}`)
		r.caughtUp()
		r.overwrite("written")
		r.widen("n int64")
		createAgain(3)
		createAgain(4)
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Kept: 1, Superseded: 1}, r.replay())
		require.ElementsMatch(t, []string{`{"k":"own","n":1000}`, `{"k":"written","n":7}`, `{"k":"again","n":1000}`}, r.read("rows"))
	})
}

func TestIngest_AReplayThatCannotRunIsRefused(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{}))
		r.produce(0, `{"n":1}`, `{"n":1000}`)
		r.caughtUp()
		require.NoError(t, r.tables.DropTable(r.ctx, "rows"))
		_, err := r.tables.ReplayIngestion(r.ctx, "i")
		require.ErrorContains(t, err, `cannot replay: table "default.rows" was dropped`)
		require.Nil(t, r.caughtUp().Replay)
	})
}

func TestIngest_CountsAndTheLastErrorFollowAReplay(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{}))
		r.produce(0, `{"n":1}`, `{"n":100000}`, `{"n":1000}`)
		r.caughtUp()
		r.widen("n int16")
		r.replay()
		i := r.caughtUp()
		require.Equal(t, []int64{2, 1}, []int64{i.Records, i.Errors})
		require.Regexp(t, "offset 1: .*int16", i.LastError)
		r.must(r.tables.AcceptIngestion(r.ctx, "i"))
		require.EqualValues(t, 1, r.caughtUp().Errors)
		r.widen("n int64")
		r.replay()
		require.Equal(t, protocol.IngestionCounts{Records: 3}, r.caughtUp().IngestionCounts)
	})
}

func TestIngest_TheCountOfTheRestFollowsARebuild(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Schema: columns(t, "a int64, b int64")})
		r.produce(0, `{"a":"x"}`, `{"b":"y"}`)
		require.EqualValues(t, 2, r.caughtUp().Rest)
		r.reshape(protocol.Reshape{Types: columns(t, "a string")})
		i := r.await(func(i *protocol.Ingestion) bool { return i.Rest == 1 })
		require.Equal(t, []protocol.RestPath{{Path: "b", Values: 1}}, i.RestPaths)
	})
}

func TestIngest_APreviewCountsRecordsWithoutTheKeyAndValuesInTheRest(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"id":1,"n":1}`, `{"n":2}`, `{"id":3,"n":"many"}`, `{"id":null}`)
		spec := protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Schema: columns(t, "n int64"), Options: protocol.Options{PrimaryKey: []string{"id"}}}
		for range 2 { // for a new table, and for one that exists
			check, err := r.tables.CheckIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec})
			require.NoError(t, err)
			require.Regexp(t, `^2 of the first 4 records would not be stored; .*; 1 of the first 4 records would leave values in the column _rest, mostly at "n"`, check.Warning)
			r.create(spec)
			i := r.caughtUp()
			require.Equal(t, []int64{2, 1}, []int64{i.Errors, i.Rest})
			require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		}
	})
}
