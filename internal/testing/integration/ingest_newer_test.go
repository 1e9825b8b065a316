package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// overwrite writes the row of a key with n = 7, as another writer.
func (r *ingestRig) overwrite(key string) {
	text := fmt.Sprintf(`[{"k":%q,"n":7}]`, key)
	rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, columns(r.t, "k string, n int8").Schema, strings.NewReader(text))
	require.NoError(r.t, err)
	r.write("rows", rows)
}

func TestIngest_AReplayOverwritesNothingThatIsWrittenWhileItRuns(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		const keys = 2000
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}, Buckets: 3}))
		records := []*kgo.Record{{Topic: "t", Value: []byte(`{"k":"first","n":1}`)}}
		for key := range keys {
			records = append(records, &kgo.Record{Topic: "t", Value: fmt.Appendf(nil, `{"k":"%d","n":1000}`, key)})
		}
		require.NoError(t, r.kafka.ProduceSync(r.ctx, records...).FirstErr())
		r.caughtUp()
		r.widen("n int64")
		i, err := r.tables.ReplayIngestion(r.ctx, "i")
		require.NoError(t, err)
		overwritten := 0
		for ; i.Replay.Running && overwritten < keys; overwritten++ {
			r.overwrite(fmt.Sprint(overwritten))
			i, err = r.tables.DescribeIngestion(r.ctx, "i")
			require.NoError(t, err)
		}
		result := r.replayed()
		want := []string{`{"k":"first","n":1}`}
		for key := range keys {
			n := 1000
			if key < overwritten {
				n = 7
			}
			want = append(want, fmt.Sprintf(`{"k":"%d","n":%d}`, key, n))
		}
		require.ElementsMatch(t, want, r.read("rows"))
		require.EqualValues(t, keys, result.Moved+result.Kept)
		changes, err := r.tables.Read(r.ctx, "rows", tableclient.ReadOptions{Changes: true})
		require.NoError(t, err)
		defer func() { _ = changes.Close() }()
		var text strings.Builder
		for changes.Next() {
			require.NoError(t, array.RecordToJSON(changes.RecordBatch(), &text))
		}
		require.NoError(t, changes.Err())
		replayed := strings.Count(text.String(), `"n":1000`) - strings.Count(text.String(), `"-U"`)
		require.EqualValues(t, replayed, result.Moved, "a record is in the table or in the errors table")
	})
}

func TestIngest_ARecordFromTheFutureIsReplayedUnlessAnotherWriterHasItsKey(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		r.produce(0, `{"k":"first","n":1}`)
		for _, value := range []string{`{"k":"alone","n":1000}`, `{"k":"written","n":1000}`} {
			record := &kgo.Record{Topic: "t", Value: []byte(value), Timestamp: time.Now().Add(30 * time.Minute)}
			require.NoError(t, r.kafka.ProduceSync(r.ctx, record).FirstErr())
		}
		r.caughtUp()
		r.overwrite("written")
		r.widen("n int64")
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Kept: 1, Superseded: 1}, r.replay())
		require.ElementsMatch(t, []string{`{"k":"first","n":1}`, `{"k":"alone","n":1000}`, `{"k":"written","n":7}`}, r.read("rows"))
		require.Contains(t, r.reasons(), "written to the table")
	})
}

func TestIngest_TheExpiryOfAnOlderRowDoesNotSupersedeARejectedRecord(t *testing.T) {
	for _, rebuilds := range []bool{false, true} {
		t.Run(fmt.Sprint("rebuilds=", rebuilds), func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}, RowTTLMs: (10 * time.Minute).Milliseconds()}))
				r.produce(0, `{"k":"a","n":1}`)
				r.caughtUp()
				<-time.After(6 * time.Minute)
				r.produce(0, `{"k":"a","n":1000}`)
				r.caughtUp()
				<-time.After(6 * time.Minute)
				require.Empty(t, r.read("rows"))
				if rebuilds {
					r.rebuildWith("n int64")
				} else {
					r.widen("n int64")
				}
				require.Equal(t, protocol.IngestionReplay{Moved: 1}, r.replay())
				require.Equal(t, []string{`{"k":"a","n":1000}`}, r.read("rows"))
			})
		})
	}
}

func TestIngest_TheFirstReplayTakesARecordForWhichTheTableGainsAColumn(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		r.produce(0, `{"k":"first","n":1}`, `{"k":"large","n":1000}`)
		r.caughtUp()
		require.NoError(t, r.alter(`{"strict":false}`))
		require.Equal(t, protocol.IngestionReplay{Moved: 1}, r.replay())
	})
}

// rebuildWith copies the table into one in which a column has another type, and returns the name of the old one.
func (r *ingestRig) rebuildWith(column string) string {
	old, err := r.tables.DescribeTable(r.ctx, "rows")
	require.NoError(r.t, err)
	begun, err := r.tables.RebuildTable(r.ctx, protocol.RebuildTable{Name: "rows", Types: columns(r.t, column)})
	require.NoError(r.t, err)
	r.must(r.tables.AwaitRebuild(r.ctx, begun, func(*protocol.Rebuild) {}))
	return fmt.Sprint("rows__old_", old.ID)
}

func TestIngest_AReplayAfterARebuildTakesCopiesForNoNewerRows(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		r.produce(0, `{"k":"copied","n":1}`, `{"k":"copied","n":1000}`, `{"k":"updated","n":1000}`, `{"k":"updated","n":2}`, `{"k":"written","n":1000}`)
		r.caughtUp()
		r.rebuildWith("n int16")
		require.NoError(t, r.tables.DeleteIngestion(r.ctx, "i"))
		r.rebuildWith("n int32")
		spec := protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Strict: true}
		r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec, From: protocol.Place{Offset: new(int64(5))}}))
		r.overwrite("written")
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Kept: 2, Superseded: 2}, r.replay())
		require.ElementsMatch(t, []string{`{"k":"copied","n":1000}`, `{"k":"updated","n":2}`, `{"k":"written","n":7}`}, r.read("rows"))
	})
}

func TestIngest_AReplayAfterARebuildOverwritesNothingThatOthersMayHaveWrittenBeforeIt(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1)
		r.create(narrow(t, protocol.Options{PrimaryKey: []string{"k"}}))
		r.produce(0, `{"k":"first","n":1}`, `{"k":"written","n":1000}`)
		r.caughtUp()
		r.overwrite("written")
		old := r.rebuildWith("n int16")
		tick()
		require.NoError(t, r.kafka.ProduceSync(r.ctx, &kgo.Record{Topic: "t", Value: []byte(`{"k":"later","n":100000}`)}).FirstErr())
		r.caughtUp()
		want := []string{`{"k":"first","n":1}`, `{"k":"written","n":7}`}
		require.Equal(t, protocol.IngestionReplay{Kept: 2}, r.replay())
		require.ElementsMatch(t, want, r.read("rows"))
		require.Contains(t, r.reasons(), "tidemark ingest rebuild")

		require.NoError(t, r.tables.DropTable(r.ctx, old))
		r.widen("n int32")
		require.Equal(t, protocol.IngestionReplay{Moved: 1, Kept: 1}, r.replay())
		require.ElementsMatch(t, append(want, `{"k":"later","n":100000}`), r.read("rows"))
	})
}

func TestIngest_AReplayReplacesNoRowThatWasStoredUnderOtherSettings(t *testing.T) {
	const columnOfUser = `{"columns":[{"name":"id","path":"user.id"}],"exclude":["id"]}`
	for name, c := range map[string]struct {
		rejected, later string
		change          func(*ingestRig)
	}{
		"no key now":      {`{"user":{"id":7},"v":"old"}`, `{"id":7,"v":"new"}`, func(r *ingestRig) { require.NoError(r.t, r.alter(columnOfUser)) }},
		"another key now": {`{"user":{"id":7},"v":"old"}`, `{"id":7,"user":{"id":8},"v":"new"}`, func(r *ingestRig) { require.NoError(r.t, r.alter(columnOfUser)) }},
		"another format": {`{"op":"c","after":{"id":7,"v":"old"}}`, `{"id":7,"v":"new","op":"x","source":{}}`, func(r *ingestRig) {
			require.NoError(r.t, r.alter(`{"format":"debezium"}`))
		}},
		"filtered now": {`{"id":7,"v":"old","n":1000}`, `{"id":7,"v":"new"}`, func(r *ingestRig) {
			r.widen("n int64")
			require.NoError(r.t, r.alter(`{"where":"n > 0","skip_unmatched":true}`))
		}},
		"a new ingestion": {`{"user":{"id":7},"v":"old"}`, `{"id":7,"user":{"id":8},"v":"new"}`, func(r *ingestRig) {
			require.NoError(r.t, r.tables.DeleteIngestion(r.ctx, "i"))
			spec := protocol.IngestionSpec{Name: "i", Topic: "t", Table: "rows", Exclude: []string{"id"}, Columns: []protocol.IngestionColumn{{Name: "id", Path: "user.id"}}}
			r.must(r.tables.CreateIngestion(r.ctx, protocol.CreateIngestion{IngestionSpec: spec, From: protocol.Place{BeforeEnd: new(int64)}}))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				options := protocol.Options{PrimaryKey: []string{"id"}}
				r.create(protocol.IngestionSpec{Format: "json", Strict: true, IgnoreExtra: true, Schema: columns(t, "id int64, v string, n int8"), Options: options})
				r.produce(0, c.rejected, c.later)
				require.EqualValues(t, 1, r.caughtUp().Errors)
				c.change(r)
				require.EqualValues(t, 1, r.replay().Kept)
				require.Regexp(t, "newerrecord|underothersettings", strings.ReplaceAll(r.reasons(), " ", ""))
				require.Equal(t, []string{`{"id":7,"v":"new"}`}, r.read("rows", "id", "v"))
			})
		})
	}
}
