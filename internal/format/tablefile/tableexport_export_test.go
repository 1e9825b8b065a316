package tablefile_test

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/tableexport"
)

func export(t *testing.T, columns, rows, format string, opts tableexport.Options) string {
	schema, err := arrowtext.ParseSchema(columns)
	require.NoError(t, err)
	batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(rows))
	require.NoError(t, err)
	var out strings.Builder
	w, err := tableexport.New(&out, format, schema, opts)
	require.NoError(t, err)
	require.NoError(t, w.Write(batch))
	require.NoError(t, w.Close())
	return out.String()
}

func TestFormulasAreEscapedOnlyOnRequest(t *testing.T) {
	const columns, rows = `@s string, n int8`, `[{"@s":"=1+1","n":-1},{"@s":"\t-2"},{"@s":"a;=b"}]`
	require.Equal(t, "@s,n\n=1+1,-1\n\"\t-2\",\n\"a;=b\",\n", export(t, columns, rows, "csv", tableexport.Options{}))
	require.Equal(t, "\"'@s\",n\n\"'=1+1\",-1\n\"'\t-2\",\n\"a;=b\",\n", export(t, columns, rows, "csv", tableexport.Options{EscapeFormulas: true}))
}

func TestParquetLeavesOutElementsOfNullLists(t *testing.T) {
	schema, err := arrowtext.ParseSchema("l list<int8>")
	require.NoError(t, err)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	lists := b.Field(0).(*array.ListBuilder)
	for i := range int8(3) {
		lists.Append(i != 1)
		lists.ValueBuilder().(*array.Int8Builder).Append(i)
	}
	var out strings.Builder
	w, err := tableexport.New(&out, "parquet", schema, tableexport.Options{})
	require.NoError(t, err)
	require.NoError(t, w.Write(b.NewRecordBatch()))
	require.NoError(t, w.Close())
	require.Equal(t, export(t, "l list<int8>", `[{"l":[0]},{},{"l":[2]}]`, "parquet", tableexport.Options{}), out.String())
}

func TestParquetLeavesOutDecimalsOfNullStructs(t *testing.T) {
	const columns = "s struct<d decimal(30, 0)>"
	schema, err := arrowtext.ParseSchema(columns)
	require.NoError(t, err)
	decimals, _, err := array.FromJSON(memory.DefaultAllocator, &arrow.Decimal128Type{Precision: 30}, strings.NewReader(`["1", "2", "3"]`))
	require.NoError(t, err)
	structs, err := array.NewStructArrayWithNulls([]arrow.Array{decimals}, []string{"d"}, memory.NewBufferBytes([]byte{0b101}), 1, 0)
	require.NoError(t, err)
	var out strings.Builder
	w, err := tableexport.New(&out, "parquet", schema, tableexport.Options{})
	require.NoError(t, err)
	require.NoError(t, w.Write(array.NewRecordBatch(schema, []arrow.Array{structs}, 3)))
	require.NoError(t, w.Close())
	require.Equal(t, export(t, columns, `[{"s":{"d":"1"}},{},{"s":{"d":"3"}}]`, "parquet", tableexport.Options{}), out.String())
}

func TestTextThatEqualsTheNullTextIsQuoted(t *testing.T) {
	require.Equal(t, "s\n\"NA\"\nNA\n\"\"\n", export(t, "s string", `[{"s":"NA"},{},{"s":""}]`, "csv", tableexport.Options{Null: "NA"}))
}

func TestTableAlignsWideCharactersAndEscapesControls(t *testing.T) {
	require.Equal(t, "s           n\n東京        7\n\\x1b[2J  NULL\n",
		export(t, "s string, n int8", `[{"s":"東京","n":7},{"s":"\u001b[2J"}]`, "table", tableexport.Options{}))
}

func TestTheEndOfADayIsNotItsStart(t *testing.T) {
	require.Equal(t, "t\n24:00:00\n00:00:00.000000\n", export(t, "t time", `[{"t":86400000000},{"t":0}]`, "csv", tableexport.Options{}))
}

func TestJSONRefusesColumnsOfOneName(t *testing.T) {
	field := arrow.Field{Name: "a", Type: arrow.PrimitiveTypes.Int64}
	_, err := tableexport.New(&strings.Builder{}, "jsonl", arrow.NewSchema([]arrow.Field{field, field}, nil), tableexport.Options{})
	require.ErrorContains(t, err, `named "a"`)
}
