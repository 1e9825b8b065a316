package laketable_test

import (
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketable"
	"github.com/tidemark-io/tidemark/internal/engine/lake/laketypes"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

// field returns a field of the metadata file as JSON.
func (f *fixture) field(name string) string {
	var fields map[string]json.RawMessage
	require.NoError(f, json.Unmarshal(f.table.Metadata(), &fields))
	return string(fields[name])
}

// asRelease3 edits the metadata file by pairs of old and new text, takes away its revision, and loads it.
func (f *fixture) asRelease3(edits ...string) {
	text := strings.NewReplacer(append(edits, `"tidemark.revision":"2",`, "")...).Replace(string(f.table.Metadata()))
	require.NotContains(f, text, "tidemark.revision")
	pointer := fmt.Sprintf("metadata/%08d-0123456789abcdef.metadata.json", f.table.Version()) // without a checksum
	require.NoError(f, f.storage.Store.Put(f.ctx, f.storage.Prefix+"/"+pointer, []byte(text)))
	f.use(f.storage, pointer)
}

func TestAnIdleTableOfRelease3GetsALastColumnIDAboveItsHiddenColumnsAndKeepsItsSnapshots(t *testing.T) {
	f := newFixture(t, pairs, "k")
	f.append(first, f.rows("[1,1] [2,1]"))
	f.append(first, f.rows("[1,2]"))
	f.asRelease3(`"last-column-id":`+f.field("last-column-id"), `"last-column-id":2`)
	snapshots := f.field("snapshots")
	f.commit()
	var lastID int
	require.NoError(t, json.Unmarshal([]byte(f.field("last-column-id")), &lastID))
	require.Greater(t, lastID, laketypes.HiddenIDs)
	require.Equal(t, snapshots, f.field("snapshots"))

	revised := f.table
	f.commit()
	require.Same(t, revised, f.table)
}

func TestANameThatEnginesRefuseLeavesTheOldSchemasOfRelease3(t *testing.T) {
	f := newFixture(t, arrowtest.Schema(`user struct<name string>, "user.name" string`))
	f.append(first, f.rows(`[{"name":"a"},"b"]`))
	f.alter(arrowtest.Schema("user struct<name string>"))
	f.commit()
	f.asRelease3("user.name_", "user.name")
	manifests := f.engine().Current().ManifestList
	f.commit()
	require.NotContains(t, f.field("schemas"), `"user.name"`)
	require.Len(t, f.engine().Snapshots, 1, "the manifests of the others have the old name")
	require.NotEqual(t, manifests, f.engine().Current().ManifestList)

	f.use(f.storage, f.table.Pointer())
	require.Positive(t, f.maintain(0), "the data file has the name too")
	require.Zero(t, f.maintain(0))
	require.Equal(t, []string{`[{"name":"a"}]`}, f.engineLines())
}

func TestANameThatOnlyTheSchemaMustNotHaveRewritesNoDataFile(t *testing.T) {
	f := newFixture(t, arrowtest.Schema("_partition int32"))
	f.append(first, f.rows("[1]"))
	f.asRelease3("_partition_", "_partition")
	f.commit()
	require.Contains(t, f.field("schemas"), `"_partition_"`)
	require.Zero(t, f.maintain(0))
}

func TestAColumnNamedLikeAPartitionFieldIsRenamedAndTheSpecStays(t *testing.T) {
	f := newFixture(t, arrowtest.Schema("ts timestamp(s)"))
	f.def.PartitionBy = []laketable.PartitionField{{Column: "ts", Period: "day"}}
	f.append(first, f.rows(`["2026-01-01T00:00:00"]`))
	spec := f.field("partition-specs")
	f.alter(arrowtest.Schema("ts timestamp(s), ts_day string"))
	f.use(f.storage, f.table.Pointer())
	f.append(first, f.rows(`["2026-01-01T00:00:00","x"]`))
	require.Equal(t, spec, f.field("partition-specs"))
	require.Contains(t, f.field("schemas"), `"ts_day_"`)
	require.Equal(t, []string{`column "ts_day": engines see the name "ts_day" as "ts_day_"`}, f.table.Notes(f.def))
	require.Len(t, f.engineLines(), 2)
}

func TestDeletesOfANodeThatMountsTheStoreElsewhereTakeEffect(t *testing.T) {
	f := newFixture(t, pairs, "k")
	f.append(first, f.rows("[1,1] [2,1] [3,1]"))
	owner := f.storage
	f.use(laketable.Storage{Store: owner.Store, Prefix: owner.Prefix, URL: "file:///mount2/t"}, f.table.Pointer())
	change := f.write(first, f.batch(first, f.rows("[1,2]")))
	f.use(owner, f.table.Pointer())
	f.commit(change)
	require.ElementsMatch(t, []string{"[1,2]", "[2,1]", "[3,1]"}, f.engineLines())
}

func TestDeletesThatRelease3MisdirectedAreRewritten(t *testing.T) {
	f := newFixture(t, pairs, "k")
	f.append(first, f.rows("[1,1] [2,1] [3,1]"))
	owner := f.storage
	f.use(laketable.Storage{Store: owner.Store, Prefix: owner.Prefix, URL: "s3://mount2/lake/t"}, f.table.Pointer())
	change := f.write(first, f.batch(first, f.rows("[1,2]")))
	f.use(owner, f.table.Pointer())

	// The bounds of the delete file pass the commit, and are then given the other path, as release 0.3.0 stored them.
	bounds := change.Added[1].Columns[2147483546]
	copy(bounds.Lower, owner.URL)
	f.commit(change)
	copy(bounds.Lower, "s3://mount2")
	require.Len(t, f.engineLines(), 4)
	f.table.ForgetRevision()
	f.commit()
	require.ElementsMatch(t, []string{"[1,2]", "[2,1]", "[3,1]"}, f.engineLines())
}

func TestAnHourBeyondIcebergsPartitionsStopsNoRound(t *testing.T) {
	f := newFixture(t, arrowtest.Schema("ts timestamp(us)"))
	f.def.PartitionBy = []laketable.PartitionField{{Column: "ts", Period: "hour"}}
	times := array.NewTimestampBuilder(memory.DefaultAllocator, f.newest().Schema.Field(0).Type.(*arrow.TimestampType))
	times.Append(math.MaxInt64)
	rows := array.NewRecordBatch(f.newest().Schema, []arrow.Array{times.NewArray()}, 1)
	f.append(first, rows)
	require.Equal(t, arrowtest.Lines(rows), f.lines(first))
}

func TestAStructWithoutFieldsIsStoredAndCanGainOne(t *testing.T) {
	f := newFixture(t, arrow.NewSchema([]arrow.Field{nullable("s", arrow.StructOf())}, nil))
	f.append(first, f.rows("[{}] [null]"))
	require.Equal(t, []string{"[{}]", "[null]"}, f.lines(first))
	f.alter(arrowtest.Schema("s struct<a int64>"))
	f.append(first, f.rows(`[{"a":1}]`))
	require.Equal(t, []string{`[{"a":null}]`, "[null]", `[{"a":1}]`}, f.lines(first))
}
