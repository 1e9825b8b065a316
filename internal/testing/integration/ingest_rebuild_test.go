package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *ingestRig) startTableRebuild(shape protocol.Reshape) *protocol.Rebuild {
	r.t.Helper()
	started, err := r.tables.RebuildTable(r.ctx, protocol.RebuildTable{Name: "rows", Reshape: shape})
	require.NoError(r.t, err)
	return started
}

func (r *ingestRig) startRebuild(body protocol.RebuildIngestion, settings string) (*protocol.Rebuild, error) {
	body.Name = "i"
	require.NoError(r.t, json.Unmarshal([]byte(settings), &body.Set))
	return r.tables.RebuildIngestion(r.ctx, body)
}

func (r *ingestRig) awaitRebuild(started *protocol.Rebuild, state string) *protocol.Rebuild {
	r.t.Helper()
	ended, err := r.tables.AwaitRebuild(r.ctx, started, nil)
	require.NoError(r.t, err)
	require.Equal(r.t, state, ended.State, "%+v", ended)
	return ended
}

func (r *ingestRig) rebuild(body protocol.RebuildIngestion, settings, state string) *protocol.Rebuild {
	r.t.Helper()
	started, err := r.startRebuild(body, settings)
	require.NoError(r.t, err)
	return r.awaitRebuild(started, state)
}

// awaitCleanup waits until the ingestion is the only one, and the errors table has these offsets.
func (r *ingestRig) awaitCleanup(offsets ...int) {
	r.t.Helper()
	var want []string
	for _, offset := range offsets {
		want = append(want, fmt.Sprintf(`{"offset":%d}`, offset))
	}
	require.EventuallyWithT(r.t, func(t *assert.CollectT) {
		all, err := r.tables.ListIngestions(r.ctx)
		require.NoError(t, err)
		require.Len(t, all, 1)
		require.ElementsMatch(t, want, r.read("rows_errors", "offset"))
	}, patience, 10*time.Millisecond)
}

func withColumns(t *testing.T, text string) protocol.RebuildIngestion {
	return protocol.RebuildIngestion{Add: columns(t, text)}
}

func TestIngest_RebuildsOfBothKindsStoreEachRecordOnceThroughPowerCuts(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(protocol.IngestionSpec{
			Schema: columns(t, "k int32, n int64"), Options: protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}},
		})
		var each int
		produce := func() {
			each++
			for k := range int32(4) {
				r.produce(k%2, fmt.Sprintf(`{"k":%d,"n":1}`, k))
			}
		}
		produce()
		r.caughtUp()
		for round := range 6 {
			shape := protocol.Reshape{Buckets: int32(1 + round%3)}
			var started *protocol.Rebuild
			if round == 0 || round == 3 || round == 4 {
				var err error
				started, err = r.startRebuild(protocol.RebuildIngestion{Reshape: shape}, `{}`)
				require.NoError(t, err)
			} else {
				started = r.startTableRebuild(shape)
			}
			for range round {
				produce()
			}
			if round > 1 {
				r.CutPower(nodetest.Cut{Seed: uint64(round), Keep: 0.5})
				r.start()
			}
			ended, err := r.tables.AwaitRebuild(r.ctx, started, func(*protocol.Rebuild) { produce() })
			require.NoError(t, err)
			require.Equal(t, protocol.RebuildDone, ended.State, "%+v", ended)
			produce()
			r.caughtUp()
			var want []string
			for k := range 4 {
				want = append(want, fmt.Sprintf(`{"k":%d,"n":%d}`, k, each))
			}
			require.ElementsMatch(t, want, r.read("rows"), "round %d", round)
		}
	})
}

func TestIngest_ARebuildKeepsTheTimesOfRows(t *testing.T) {
	t.Run("log", func(t *testing.T) { checkTimesAfterRefills(t, protocol.Options{}) })
	t.Run("primary key", func(t *testing.T) { checkTimesAfterRefills(t, protocol.Options{PrimaryKey: []string{"n"}}) })
	t.Run("versioned deletes", func(t *testing.T) {
		checkTimesAfterRefills(t, protocol.Options{PrimaryKey: []string{"n"}, VersionColumn: "v", VersionedDeletes: true})
	})
}

// commitTimes returns the time of each row, by its column n.
func (r *ingestRig) commitTimes(ofChanges bool) map[int64]int64 {
	reader, err := r.tables.Read(r.ctx, "rows", tableclient.ReadOptions{Columns: []string{"n"}, Changes: ofChanges})
	require.NoError(r.t, err)
	defer func() { _ = reader.Close() }()
	byRow := map[int64]int64{}
	for reader.Next() {
		batch := reader.Batch()
		for _, n := range reader.RecordBatch().Column(0).(*array.Int64).Int64Values() {
			byRow[n] = batch.CommitTimestamp
		}
	}
	require.NoError(r.t, reader.Err())
	return byRow
}

func checkTimesAfterRefills(t *testing.T, options protocol.Options) {
	simulation.Run(t, func(t *testing.T) {
		key := options.PrimaryKey
		options.Buckets = 2
		options.RetentionMs = time.Hour.Milliseconds()
		r := newIngestRig(t, 3)
		r.create(protocol.IngestionSpec{Schema: columns(t, "n int64, v int64"), Options: options})
		var n int32
		for round, step := range []string{"refill", "refill", "copy", "copy", "refill", "copy", "refill"} {
			var stored int64
			for range 2 + 2*(round%2) { // so that some partitions have no record since the last copy
				n++
				records := []string{fmt.Sprintf(`{"n":%d,"v":1}`, n)}
				if key == nil { // rows that go to several buckets at once get the latest of their times
					records = append(records, fmt.Sprintf(`{"n":%d}`, 100+n))
				}
				r.produce(2*n%3, records...)
				stored = r.caughtUp().Records
			}
			want := r.commitTimes(key != nil)
			require.Len(t, want, int(stored))
			shape := protocol.Reshape{Buckets: int32(1 + 2*round%3)}
			if step == "copy" {
				r.awaitRebuild(r.startTableRebuild(shape), protocol.RebuildDone)
			} else {
				r.rebuild(protocol.RebuildIngestion{Reshape: shape}, `{}`, protocol.RebuildDone)
			}
			require.Equal(t, want, r.commitTimes(key != nil), "round %d", round)
		}
	})
}

func TestIngest_ARebuildKeepsTheTimesOfChangeEvents(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(debezium)
		c := r.connector()
		for n, op := range []string{"c", "c", "c", "u", "u", "u", "u"} {
			c.partition = int32(n % 2)
			c.event(op, fmt.Sprintf(`"id":%d`, n%3), fmt.Sprintf(`"n":%d`, n))
			c.stored()
		}
		times, rows := r.commitTimes(true), r.read("rows")
		require.Len(t, times, 7)
		r.rebuild(protocol.RebuildIngestion{Buckets: 1}, `{}`, protocol.RebuildDone)
		require.Equal(t, times, r.commitTimes(true))
		require.ElementsMatch(t, rows, r.read("rows"))

		beforeTruncation := r.savedTimesKeys()
		require.Len(t, beforeTruncation, 1)
		c.event("t", `"id":0`, "")
		c.stored()
		require.Empty(t, r.read("rows"))
		require.NotContains(t, r.savedTimesKeys(), beforeTruncation[0])
	})
}

func TestIngest_ARebuildGivesRowsThatHaveLeftTheLogTheNextSavedTime(t *testing.T) {
	t.Run("lake", func(t *testing.T) {
		checkSavedTimes(t, protocol.Options{Lake: true, LogRetentionMs: 1}, func(r *ingestRig, b protocol.Bucket) {
			r.must(r.tables.SyncTable(r.ctx, "rows"))
			require.Eventually(r.t, func() bool {
				state, err := r.tables.DescribeBucket(r.ctx, b)
				return err == nil && state.Bytes == 0
			}, patience, 10*time.Millisecond, "the rows leave the log")
		})
	})
	t.Run("trim", func(t *testing.T) {
		checkSavedTimes(t, protocol.Options{}, func(r *ingestRig, b protocol.Bucket) { r.must(r.tables.Trim(r.ctx, b, 3)) })
	})
	t.Run("purge", func(t *testing.T) {
		checkSavedTimes(t, protocol.Options{PrimaryKey: []string{"n"}}, func(r *ingestRig, _ protocol.Bucket) { r.must(r.tables.PurgeTable(r.ctx, "rows")) })
	})
}

func checkSavedTimes(t *testing.T, options protocol.Options, shortenLog func(*ingestRig, protocol.Bucket)) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Schema: columns(t, "n int64"), Options: options})
		const last = 3
		for n := range last + 1 {
			r.Stop()
			r.start() // which saves a time
			r.produce(0, fmt.Sprintf(`{"n":%d}`, n))
			r.caughtUp()
		}
		stored := r.commitTimes(options.PrimaryKey != nil)
		require.Len(t, stored, last+1)
		for range 2 {
			table, err := r.tables.DescribeTable(r.ctx, "rows")
			require.NoError(t, err)
			shortenLog(r, protocol.Bucket{Table: table.ID})
			isTrimmed := !options.Lake && options.PrimaryKey == nil
			r.rebuild(protocol.RebuildIngestion{AllowLoss: isTrimmed}, `{}`, protocol.RebuildDone)
			got := r.commitTimes(options.PrimaryKey != nil)
			for n := range int64(last) {
				require.GreaterOrEqual(t, got[n], stored[n])
				require.LessOrEqual(t, got[n], stored[n+1])
			}
		}
	})
}

// withMetadata restarts the node to read or change its metadata.
func (r *ingestRig) withMetadata(use func(*meta.Log)) {
	r.Stop()
	backend, err := r.Meta.Open()
	require.NoError(r.t, err)
	log, err := meta.Open(r.ctx, backend, meta.Options{})
	require.NoError(r.t, err)
	use(log)
	require.NoError(r.t, log.Close())
	require.NoError(r.t, backend.Close())
	r.start()
}

func (r *ingestRig) savedTimesKeys() (keys []string) {
	r.withMetadata(func(log *meta.Log) { keys = jobrecord.Names(log.View(), "ingestion-times/") })
	return keys
}

// losePositions leaves the ingestion as a crash before its first save does. It is paused, so that it does not find them again.
func (r *ingestRig) losePositions() {
	r.must(r.tables.PauseIngestion(r.ctx, "i"))
	r.withMetadata(func(log *meta.Log) {
		for key, stored := range log.View().List("sources/") {
			var progress map[string]json.RawMessage
			require.NoError(r.t, json.Unmarshal(stored.Value, &progress))
			require.Contains(r.t, progress, "positions")
			delete(progress, "positions")
			value, err := json.Marshal(progress)
			require.NoError(r.t, err)
			r.must(log.Do(r.ctx, meta.PutKv{Key: key, Value: value}))
		}
	})
}

func TestIngest_ARebuildCoversTheRecordsBeyondTheSavedProgress(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T) *ingestRig {
		r := newIngestRig(t, 2)
		r.create(protocol.IngestionSpec{Schema: columns(t, "k int32, n int64"), Strict: true, Options: protocol.Options{PrimaryKey: []string{"k"}}})
		r.produce(1, `{"k":1,"n":1}`, `{"k":1,"n":1000}`)
		r.caughtUp()
		r.must(r.tables.PurgeTable(r.ctx, "rows")) // so that the batches of the log cannot tell either
		r.losePositions()
		return r
	}
	t.Run("it stops if one does not fit", func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			ended := start(t).rebuild(withColumns(t, "n int8"), `{}`, protocol.RebuildStopped)
			require.Contains(t, strings.Join(ended.Findings, "\n"), "partition 1, offset 1")
		})
	})
	t.Run("a dry run names one that does not fit", func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			r := start(t)
			body := withColumns(t, "n int8")
			body.Name = "i"
			check, err := r.tables.CheckIngestionRebuild(r.ctx, body)
			require.NoError(t, err)
			require.Contains(t, strings.Join(check.Findings, "\n"), "partition 1, offset 1")
		})
	})
	for _, allowLoss := range []bool{false, true} {
		t.Run(fmt.Sprint("it waits for them, allow-loss ", allowLoss), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := start(t)
				r.rebuild(protocol.RebuildIngestion{AllowLoss: allowLoss}, `{}`, protocol.RebuildDone)
				require.Equal(t, []string{`{"k":1,"n":1000}`}, r.read("rows"))
			})
		})
	}
}

func TestIngest_SavedTimesAreReplacedByARebuildAndDeletedWithTheIngestion(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Schema: columns(t, "n int64")})
		r.produce(0, `{"n":1}`)
		r.caughtUp()
		r.awaitRebuild(r.startTableRebuild(protocol.Reshape{Buckets: 2}), protocol.RebuildDone)
		first := r.savedTimesKeys()
		require.Len(t, first, 1)

		r.produce(0, `{"n":2}`)
		r.caughtUp()
		r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone)
		second := r.savedTimesKeys()
		require.Len(t, second, 1)
		require.NotEqual(t, first, second)

		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		require.Empty(t, r.savedTimesKeys())
	})
}

func TestIngest_ARebuildDecodesRecordsThatWereErrors(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{}))
		r.produce(0, `{"n":1}`, `{"n":1000}`, "garbage")
		require.EqualValues(t, 2, r.caughtUp().Errors)
		ended := r.rebuild(withColumns(t, "n int64"), `{"include":["offset"]}`, protocol.RebuildDone)
		r.produce(0, `{"n":2000}`)
		i := r.caughtUp()
		require.Equal(t, []string{`{"_offset":0,"n":1}`, `{"_offset":1,"n":1000}`, `{"_offset":3,"n":2000}`}, r.read("rows"))
		require.Equal(t, []string{`{"n":1}`}, r.read(ended.OldTable))
		require.Equal(t, [2]int64{3, 1}, [2]int64{i.Records, i.Errors})
		r.awaitCleanup(2)
	})
}

func TestIngest_ARebuildStopsAtRecordsThatOnlyTheOldTableTakes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Schema: columns(t, "n int64"), Strict: true})
		r.produce(0, `{"n":1}`, `{"n":1000}`, "garbage")
		r.caughtUp()
		body := withColumns(t, "n int8")
		ended := r.rebuild(body, `{}`, protocol.RebuildStopped)
		require.Contains(t, strings.Join(ended.Findings, "\n"), "partition 0, offset 1")
		require.Len(t, ended.Findings, 1)
		r.awaitCleanup(2)
		require.Equal(t, []string{`{"n":1}`, `{"n":1000}`}, r.read("rows"))

		body.AllowLoss = true
		r.rebuild(body, `{}`, protocol.RebuildDone)
		r.awaitCleanup(1, 2)
		require.Equal(t, []string{`{"n":1}`}, r.read("rows"))
	})
}

func TestIngest_ARebuildNamesARecordThatDoesNotFitRatherThanItsOtherColumns(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Schema: columns(t, "k int32, n int64"), Strict: true})
		r.produce(0, `{"k":1,"n":1}`, `{"k":2,"n":1000}`)
		r.caughtUp()
		ended := r.rebuild(withColumns(t, "n int8"), `{}`, protocol.RebuildStopped)
		require.Len(t, ended.Findings, 1)
		require.Contains(t, ended.Findings[0], "partition 0, offset 1")
	})
}

func TestIngest_ARebuildSaysThatANewTypeMayMoveValuesToRest(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"n":1000}`)
		r.caughtUp()
		require.NotContains(t, fmt.Sprint(r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone).Notes), "goes to _rest")
		require.Contains(t, fmt.Sprint(r.rebuild(withColumns(t, "n int8"), `{}`, protocol.RebuildDone).Notes), "goes to _rest")
		require.Equal(t, []string{`{"_rest":"{\"n\":1000}","n":null}`}, r.read("rows"))
	})
}

func TestIngest_ARebuildRefusesWhenTheTopicLacksWhatTheTableHolds(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"n":1}`, `{"n":2}`)
		r.caughtUp()
		r.deleteRecords(1)
		_, err := r.startRebuild(protocol.RebuildIngestion{}, `{}`)
		require.ErrorContains(t, err, "partition 0 begins at offset 1")
		r.rebuild(protocol.RebuildIngestion{AllowLoss: true}, `{}`, protocol.RebuildDone)
		require.Equal(t, []string{`{"n":2}`}, r.read("rows"))
	})
}

func TestIngest_ARebuildStopsWhenItsTopicTurnsOutToHaveLostRecords(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n":1}`, `{"n":2}`)
		r.create(protocol.IngestionSpec{})
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i")) // so that the loss is not found yet
		r.loseRecords()
		started, err := r.startRebuild(protocol.RebuildIngestion{}, `{}`)
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			_, err := r.tables.DescribeIngestion(r.ctx, "rebuild@i")
			return err == nil
		}, patience, 10*time.Millisecond)
		_, err = r.tables.ResumeIngestion(r.ctx, protocol.ResumeIngestion{Name: "i", From: &protocol.Place{}})
		require.ErrorContains(t, err, "is being rebuilt")
		r.resume(protocol.ResumeIngestion{})
		require.Contains(t, r.awaitRebuild(started, protocol.RebuildStopped).Reason, "has lost records")
		require.Len(t, r.read("rows"), 2)

		r.rebuild(protocol.RebuildIngestion{AllowLoss: true}, `{}`, protocol.RebuildDone)
		r.produce(0, `{"n":3}`)
		r.caughtUp()
		require.Equal(t, []string{`{"n":3}`}, r.read("rows"))
	})
}

func TestIngest_ARebuildBeginsWhereItsIngestionBegan(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"n":1}`, `{"n":2}`, `{"n":3}`)
		spec := protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows"}
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec, From: protocol.Place{Offset: new(int64(2))}}))
		r.caughtUp()
		r.deleteRecords(1)
		for range 2 {
			r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone)
			require.Equal(t, []string{`{"n":3}`}, r.read("rows"))
		}
	})
}

func TestIngest_ARebuildStopsAtTheRowsOfAnotherWriter(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"k"}}})
		r.produce(0, `{"k":1,"n":1}`)
		r.caughtUp()
		r.write("rows", arrowtest.Rows(t, arrowtest.Schema("k int64, n int64"), "[1,2]"))
		ended := r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildStopped)
		require.Contains(t, ended.Reason, "another writer")
		for range 2 { // the copied rows do not show their writer
			r.awaitRebuild(r.startTableRebuild(protocol.Reshape{}), protocol.RebuildDone)
			r.caughtUp()
		}
		require.Contains(t, r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildStopped).Reason, "another writer")
		require.Equal(t, []string{`{"k":1,"n":2}`}, r.read("rows"))
	})
}

func TestIngest_ARebuildStopsIfItsNewKeyMergesRows(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"k"}}})
		r.produce(0, `{"k":1,"n":1}`, `{"k":2,"n":1}`)
		r.caughtUp()
		ended := r.rebuild(protocol.RebuildIngestion{}, `{"options":{"primary_key":["n"]}}`, protocol.RebuildStopped)
		require.Contains(t, ended.Reason, "would merge")
		require.Len(t, ended.Findings, 1)
		byN := protocol.RebuildTable{Name: "i", PrimaryKey: []string{"n"}}
		check, err := r.tables.CheckIngestionRebuild(r.ctx, protocol.RebuildIngestion{RebuildTable: byN})
		require.NoError(t, err)
		require.Equal(t, ended.Findings, check.Findings)
		require.Len(t, r.read("rows"), 2)
	})
}

func TestIngest_ADryRunNamesTheRecordsThatWouldStopTheRebuild(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 2)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"k"}}})
		r.produce(0, `{"k":1,"n":1}`, `not JSON`, `{"k":2,"n":2,"more":{"a":1}}`)
		r.produce(1, `{"k":3,"n":3}`, `{"k":4,"m":4}`)
		r.caughtUp()
		before := r.read("rows")
		body := protocol.RebuildIngestion{Name: "i", Drop: []string{"more"}}
		check, err := r.tables.CheckIngestionRebuild(r.ctx, body)
		require.NoError(t, err)
		require.Empty(t, check.Reason, "a record that the old table lacks too stops nothing")

		body.Reshape = protocol.Reshape{}
		body.Set = map[string]json.RawMessage{"format": json.RawMessage(`"avro"`)}
		check, err = r.tables.CheckIngestionRebuild(r.ctx, body)
		require.NoError(t, err)
		require.Equal(t, before, r.read("rows"))
		ended := r.rebuild(protocol.RebuildIngestion{}, `{"format":"avro"}`, protocol.RebuildStopped)
		require.Contains(t, check.Reason, "do not fit the new table: 4;")
		require.Equal(t, ended.Reason, check.Reason)
		require.ElementsMatch(t, ended.Findings, check.Findings)
	})
}

func TestIngest_ATableIsRebuiltOnlyIfItsIngestionCanGoOn(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"k"}}, SoftDeletes: true})
		r.produce(0, `{"k":1,"cust":"a","zone":"x"}`, `{"k":2,"cust":"b"}`)
		r.caughtUp()
		rename := protocol.Reshape{Rename: map[string]string{"cust": "customer"}}
		for reason, shape := range map[string]protocol.Reshape{
			"would not fit the new one: partition 0, offset 1": {PrimaryKey: []string{"zone"}},
			"they would come back":                             {Drop: []string{"_deleted_at"}},
		} {
			body := protocol.RebuildTable{Name: "rows", Reshape: shape}
			_, err := r.tables.CheckRebuild(r.ctx, body)
			require.ErrorContains(t, err, reason)
			_, err = r.tables.RebuildTable(r.ctx, body)
			require.ErrorContains(t, err, reason)
		}
		rename.Drop = []string{"zone"}
		require.NotContains(t, fmt.Sprint(r.awaitRebuild(r.startTableRebuild(rename), protocol.RebuildDone).Notes), "still have")
		r.produce(0, `{"k":3,"cust":"c","zone":"y"}`, `{"k":4,"customer":"d"}`)
		r.caughtUp()
		require.NotContains(t, r.columnTypes(), "zone")
		require.ElementsMatch(t, []string{`{"customer":"a"}`, `{"customer":"b"}`, `{"customer":"c"}`, `{"customer":"d"}`}, r.read("rows", "customer"))
	})
}

func TestIngest_ARebuildFollowsTheRenamesInTheTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"k":1,"cust":"a","u":{"y":1}}`, `{"k":2,"cust":"b"}`, `{"k":3,"u":{"y":null}}`)
		r.caughtUp()
		r.must(r.tables.AlterTable(r.ctx, "rows", protocol.Alteration{Rename: map[string]string{"cust": "customer", "u": "user"}}))
		r.caughtUp()
		before := r.read("rows")
		r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone)
		require.Equal(t, before, r.read("rows"))

		r.rebuild(protocol.RebuildIngestion{}, `{"columns":[{"name":"customer","path":"cust"},{"name":"user","path":"u"}]}`, protocol.RebuildDone)
		require.Equal(t, before, r.read("rows", "k", "customer", "user"))
	})
}

func TestIngest_ARebuildLeavesOutWhatNewSettingsExclude(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"n":1,"secret":"a"}`, `{"n":2,"secret":"b"}`)
		r.caughtUp()
		r.rebuild(protocol.RebuildIngestion{}, `{"exclude":["secret"],"where":"n > 1"}`, protocol.RebuildDone)
		require.Equal(t, []string{`{"n":2}`}, r.read("rows", "n"))
		require.NotContains(t, r.read("rows")[0], `"b"`)
	})
}

func TestIngest_ARebuildKeepsATruncationAndAPause(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		event := func(op string, id int) string {
			return fmt.Sprintf(`{"op":%q,"source":{},"before":null,"after":{"id":%d}}`, op, id)
		}
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, Options: protocol.Options{PrimaryKey: []string{"id"}}})
		r.produce(0, event("c", 1), event("t", 0), event("c", 2))
		r.caughtUp()
		r.must(r.tables.PauseIngestion(r.ctx, "i"))
		r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone)
		r.stopped(protocol.IngestionPaused, "")
		require.Equal(t, []string{`{"id":2}`}, r.read("rows", "id"))
		r.resume(protocol.ResumeIngestion{})
		r.produce(0, event("c", 3), event("t", 0), event("c", 4))
		r.caughtUp()
		require.Equal(t, []string{`{"id":4}`}, r.read("rows", "id"))
	})
}

func TestIngest_ARebuildThatWouldLoseSoftDeletedRowsOfATruncationIsRefused(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, SoftDeletes: true})
		c := r.connector()
		c.event("c", `"id":1`, "")
		c.stored()
		c.event("t", `"id":0`, "")
		c.event("c", `"id":2`, "")
		c.event("d", `"id":2`, "")
		c.stored()
		keepLast := protocol.RebuildIngestion{Keep: "last"}
		_, err := r.startRebuild(keepLast, `{}`)
		require.ErrorContains(t, err, "would lack 1 of the soft-deleted rows")

		c.event("c", `"id":1`, "")
		c.stored()
		rows := r.read("rows")
		ended := r.rebuild(keepLast, `{}`, protocol.RebuildDone)
		require.Contains(t, fmt.Sprint(ended.Notes), "does not stop if the new table has fewer rows")
		require.Equal(t, rows, r.read("rows"))
	})
}

func TestIngest_ARebuildNeedsTheRightToReadTheTopic(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, enforceACLs)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"n":1}`)
		r.caughtUp()
		r.deny("t", kadm.OpRead)
		_, err := r.startRebuild(protocol.RebuildIngestion{}, `{}`)
		require.Equal(t, codes.PermissionDenied, status.Code(err), err)
	})
}

func TestIngest_AnIngestionStaysWithARenamedTable(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{})
		r.produce(0, `{"n":1}`, "garbage")
		r.caughtUp()
		r.must(r.tables.RenameTable(r.ctx, "rows", "shop.orders"))
		r.produce(0, `{"n":2}`, "garbage")
		require.Equal(t, "shop.orders", r.caughtUp().Table)
		require.Equal(t, []string{`{"n":1}`, `{"n":2}`}, r.read("shop.orders"))
		r.awaitCleanup(1, 3)
		_, err := r.tables.DescribeTable(r.ctx, "rows")
		require.Equal(t, codes.NotFound, status.Code(err))
	})
}

func TestIngest_ARebuildThatSelectsFewerRecordsDeletesTheOthersInTheChangelog(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Schema: columns(t, "k int64, n int64"), Options: protocol.Options{PrimaryKey: []string{"k"}}})
		r.produce(0, `{"k":1,"n":1}`, `{"k":2,"n":2}`)
		r.caughtUp()
		r.rebuild(protocol.RebuildIngestion{}, `{"where":"k > 1"}`, protocol.RebuildDone)
		copied := protocol.IngestionSpec{Name: "copy", Topic: "default.rows", Table: "events", Format: "json", Schema: columns(t, "op string")}
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: copied}))
		require.Eventually(t, func() bool {
			i, err := r.tables.DescribeIngestion(r.ctx, "copy")
			return err == nil && i.Records == 4 // two are the old table's
		}, patience, poll)
		require.Equal(t, []string{`{"op":"c"}`, `{"op":"d"}`}, r.read("events", "op")[2:])
		r.rebuild(protocol.RebuildIngestion{}, `{}`, protocol.RebuildDone) // which takes that delete for no other writer's
	})
}
