package integration

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// sendEvent produces a Debezium event of the row with an id. A time in ms is also its position in the source's log.
func (r *ingestRig) sendEvent(topic, op string, timeMs int64, id int, name string) {
	row := fmt.Sprintf(`{"id":%d,"name":%q}`, id, name)
	record := &kgo.Record{Topic: topic, Key: fmt.Appendf(nil, `{"id":%d}`, id)}
	before, after := "null", row
	switch op {
	case "d":
		before, after = row, "null"
	case "t":
		after, record.Key = "null", nil
	}
	record.Value = fmt.Appendf(nil, `{"before":%s,"after":%s,"op":%q,"source":{"connector":"postgresql","ts_ms":%d,"lsn":%[4]d}}`, before, after, op, timeMs)
	records := []*kgo.Record{record}
	if op == "d" {
		records = append(records, &kgo.Record{Topic: topic, Key: record.Key})
	}
	require.NoError(r.t, r.kafka.ProduceSync(r.ctx, records...).FirstErr())
}

func (r *ingestRig) errorValues() (values []string) {
	reader, err := r.tables.Read(r.ctx, "rows_errors", tableclient.ReadOptions{Columns: []string{"value"}})
	require.NoError(r.t, err)
	defer func() { _ = reader.Close() }()
	for reader.Next() {
		column := reader.RecordBatch().Column(0).(*array.Binary)
		for row := range column.Len() {
			values = append(values, string(column.Value(row)))
		}
	}
	require.NoError(r.t, reader.Err())
	return values
}

func TestIngest_EveryRecordIsStoredFilteredOrAnError(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.produce(0, `{"type":"ping"}`)
		r.create(protocol.IngestionSpec{
			Where: "type = 'push'", Exclude: []string{"repo", "type"}, Columns: []protocol.IngestionColumn{{Name: "repo_id", Path: "repo.id"}},
			Options: protocol.Options{PartitionBy: []string{"repo_id"}},
		})
		require.EqualValues(t, 1, r.caughtUp().Filtered, "before there is a table")
		r.produce(0, `{"type":"push","repo":{"id":1}}`, `{"type":"fork","forkee":1}`, "garbage")
		i := r.caughtUp()
		require.Equal(t, [3]int64{1, 2, 1}, [3]int64{i.Records, i.Filtered, i.Errors})
		require.Contains(t, r.metrics(), `tidemark_ingest_filtered_records_total{ingestion="i"} 2`)

		require.ErrorContains(t, r.alter(`{"where":"REPO_ID = 1"}`), "exact case")
		require.NoError(t, r.alter(`{"where":"repo_id > 1"}`))
		r.produce(0, `{"type":"push","repo":{"id":1}}`, `{"type":"fork","repo":{"id":2}}`)
		r.caughtUp()
		require.ElementsMatch(t, []string{`{"repo_id":1}`, `{"repo_id":2}`}, r.read("rows"))
	})
}

func TestIngest_TheErrorsTableLacksExcludedFieldsAndAReplayTakesThemFromTheTopic(t *testing.T) {
	for _, key := range [][]string{nil, {"id"}} {
		t.Run(fmt.Sprint(key), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				prefix := r.register("t-value", `{"name":"n","type":"long"},
				{"name":"user","type":{"type":"record","name":"User","fields":[{"name":"id","type":"long"},{"name":"ssn","type":"string"}]}}`)
				avro := string(binary.AppendVarint(binary.AppendVarint([]byte(prefix), 1000), 3)) + "\x0csecret"
				r.produce(0, `{"n":1000,"user":{"id":1,"ssn":"secret"}}`, `{"n":1000,"user":{"id":2,"ssn":"secret"}}`, avro, `{"n":1,"user":{"id":4}}`)
				r.must(r.tables.CreateTable(r.ctx, "rows", columns(t, "id int64, n int8, _offset int64").Schema, protocol.Options{PrimaryKey: key}))
				r.create(protocol.IngestionSpec{
					Exclude: []string{"user"}, Columns: []protocol.IngestionColumn{{Name: "id", Path: "user.id"}}, Strict: true, IgnoreExtra: true,
					Include: []string{"offset"}, Where: "_offset >= 0 and user.id > 0", SkipUnmatched: true,
				})
				r.caughtUp()
				require.Equal(t, []string{`{"n":1000}`, `{"n":1000}`, `{"n":1000}`}, r.errorValues())

				r.deleteRecords(1)
				r.widen("n int64")
				result := r.replay()
				require.Equal(t, [2]int64{2, 1}, [2]int64{result.Moved, result.Kept}, r.reasons())
				require.ElementsMatch(t, []string{`{"id":2}`, `{"id":3}`, `{"id":4}`}, r.read("rows", "id"))
				require.Equal(t, []string{`{"n":1000}`}, r.errorValues())
			})
		})
	}
}

func TestIngest_SoftDeletesAndAFilterFollowAModelThroughPowerCuts(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(protocol.IngestionSpec{Format: protocol.FormatDebezium, SoftDeletes: true, Where: "name != 'hidden'", Options: protocol.Options{Buckets: 2}})
		type row struct {
			name      string
			deletedMs int64
		}
		model := map[int]row{}
		random := rand.New(rand.NewPCG(1, 2))
		timeMs := int64(1_700_000_000_000)
		for round := range 4 {
			for step := range 25 {
				timeMs++
				id, name := random.IntN(12), fmt.Sprint("n", random.IntN(100))
				op := []string{"c", "u", "d", "d"}[random.IntN(4)]
				if round == 1 && step == 20 {
					op = "t"
				} else if op == "u" && random.IntN(3) == 0 {
					name = "hidden"
				}
				r.sendEvent("t", op, timeMs, id, name)
				for other, stored := range model {
					if stored.deletedMs == 0 && (op == "t" || (op == "d" && other == id)) {
						model[other] = row{name: stored.name, deletedMs: timeMs}
					}
				}
				if name == "hidden" {
					delete(model, id)
				} else if op == "c" || op == "u" {
					model[id] = row{name: name}
				}
			}
			if round%2 == 0 { // the rows are stored, and the progress is behind
				r.caughtUp()
			}
			r.CutPower(nodetest.Cut{Seed: uint64(round), Keep: 0.5})
			r.start()
			require.Zero(t, r.caughtUp().Errors)
			got := map[int]row{}
			reader, err := r.tables.Read(r.ctx, "rows", tableclient.ReadOptions{Columns: []string{"id", "name", "_deleted_at"}})
			require.NoError(t, err)
			for reader.Next() {
				rows := reader.RecordBatch()
				for at, id := range rows.Column(0).(*array.Int64).Int64Values() {
					stored := row{name: strings.Clone(rows.Column(1).ValueStr(at))}
					if times := rows.Column(2).(*array.Timestamp); times.IsValid(at) {
						stored.deletedMs = int64(times.Value(at))
					}
					got[int(id)] = stored
				}
			}
			require.NoError(t, reader.Err())
			require.NoError(t, reader.Close())
			require.Equal(t, model, got, "round %d", round)
		}
	})
}

func TestIngest_SoftDeletesCanBeSwitchedOnForATableWithAPrimaryKey(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{Name: "i", Topic: "t", Table: "rows", SoftDeletes: true})
		require.ErrorContains(t, err, "need a table with a primary key")
		r.produce(0, `{"k":"a","n":1}`)
		r.create(protocol.IngestionSpec{Schema: columns(t, "n int64 not null"), Options: protocol.Options{PrimaryKey: []string{"k"}}})
		r.caughtUp()
		require.NoError(t, r.alter(`{"soft_deletes":true}`))
		deletedAt := time.Date(2021, 1, 2, 3, 4, 5, 0, time.UTC)
		for _, key := range []string{"a", "absent"} {
			require.NoError(t, r.kafka.ProduceSync(r.ctx, &kgo.Record{Topic: "t", Key: []byte(key), Timestamp: deletedAt}).FirstErr())
		}
		require.Zero(t, r.caughtUp().Errors)
		require.Equal(t, `{"_deleted_at":"2021-01-02T03:04:05Z","k":"a","n":1}`, strings.Join(r.read("rows"), "T"))
	})
}

func TestIngest_AFilterLeavesNoOutdatedRowUnlessThatIsChosen(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		spec := protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Where: "status = 'open'", Options: protocol.Options{PrimaryKey: []string{"id"}}}
		_, err := r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec})
		require.ErrorContains(t, err, "outdated row")

		spec.SkipUnmatched = true
		r.create(spec)
		r.produce(0, `{"id":1,"status":"open"}`, `{"id":1,"status":"closed"}`)
		require.EqualValues(t, 1, r.caughtUp().Filtered)
		require.ErrorContains(t, r.alter(`{"skip_unmatched":null}`), "outdated row")
		require.NoError(t, r.alter(`{"skip_unmatched":null,"where":"id > 0"}`))
		require.ErrorContains(t, r.alter(`{"where":"status = 'open'"}`), "outdated row")
	})
}
