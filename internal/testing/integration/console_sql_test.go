package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (c caller) writeTable(name string, schema *arrow.Schema, options protocol.Options, rows string) {
	tables, err := tableclient.Dial(c.node.Addrs().Flight.String())
	require.NoError(c.t, err)
	defer func() { require.NoError(c.t, tables.Close()) }()
	_, err = tables.CreateTable(c.t.Context(), name, schema, options)
	require.NoError(c.t, err)
	w, err := tables.NewWriter(c.t.Context(), name, tableclient.WriterOptions{})
	require.NoError(c.t, err)
	require.NoError(c.t, w.Write(arrowtest.Rows(c.t, schema, rows)))
	require.NoError(c.t, w.Close())
}

func statement(text string) string {
	body, _ := json.Marshal(map[string]string{"statement": text})
	return string(body)
}

func TestConsole_UUIDsAreShownAndDownloadedAsSuch(t *testing.T) {
	const id = "123e4567-e89b-12d3-a456-426614174000"
	c := openConsole(t, nil)
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: extensions.NewUUIDType()}}, nil)
	c.writeTable("t", schema, protocol.Options{PrimaryKey: []string{"id"}}, `["`+id+`"]`)
	c.has("GET table?name=t", "", "schemas.0.0.type", `"uuid"`)
	const want = `["uuid","` + id + `"]`
	for _, query := range []string{"", "&key=" + id, "&changes=true"} {
		c.has("GET table/rows?name=t"+query, "", "[columns.0.type,rows.0.0]", want)
	}
	c.has("POST sql", statement("select id as other from t"), "[columns.0.type,rows.0.0]", want)
	for route, body := range map[string]string{"GET table/download?name=t&format=": "", "POST sql/download?format=": statement("select * from t")} {
		require.Equal(t, "\ufeffid\n"+id+"\n", c.expect(200, route+"csv", body))
		parquet, err := file.NewParquetReader(strings.NewReader(c.expect(200, route+"parquet", body)))
		require.NoError(t, err)
		require.Equal(t, "UUID", parquet.MetaData().Schema.Column(0).LogicalType().String())
	}
}

func TestConsole_RowsAreCountedAsAReadWouldReturnThem(t *testing.T) {
	c := openConsole(t, nil)
	schema := arrowtest.Schema("id int64 not null")
	c.writeTable("log", schema, protocol.Options{}, "[1] [1] [2]")
	c.writeTable("keyed", schema, protocol.Options{PrimaryKey: []string{"id"}}, "[1] [1] [2]")
	c.has("GET tables/counts", "", "counts", `{"default.keyed":2,"default.log":3}`)
	c.has("GET tables/counts?name=log", "", "counts", `{"default.log":3}`)
}

func TestConsole_AResultIsExactAndADownloadHasNoFormulas(t *testing.T) {
	c := openConsole(t, nil)
	c.writeTable("t", arrowtest.Schema("id int64, price decimal(38, 2), at timestamp(us, Europe/Oslo), note string"), protocol.Options{},
		`["-9223372036854775807","12345678901234567890.10","2026-01-31T09:00:00.000001+01:00","=1+1"] [null,null,null,""]`)
	query := statement(`select id, price, "at", note as "@note" from t`)
	c.has("POST sql", query, "[rows,more,shortened]",
		`[[["-9223372036854775807","12345678901234567890.10","2026-01-31T08:00:00.000001Z","=1+1"],[null,null,null,""]],false,false]`)
	require.Equal(t, "\ufeffid,price,at,\"'@note\"\n-9223372036854775807,12345678901234567890.10,2026-01-31T08:00:00.000001Z,\"'=1+1\"\n,,,\"\"\n",
		c.expect(200, "POST sql/download?format=csv", query))
	c.has("POST sql", statement("select id, id from t limit 0"), "[columns.#.name,rows]", `[["id","id"],[]]`)
	for _, route := range []string{"POST sql", "POST sql/download?format=csv"} {
		require.Contains(t, c.expect(400, route, statement(" ")), "empty")
	}
	c.expect(400, "POST sql/download?format=xlsx", query)
}

func TestConsole_ALargeResultIsCutAndSaysSo(t *testing.T) {
	c := openConsole(t, nil)
	c.writeTable("t", arrowtest.Schema("n int64, note string"), protocol.Options{},
		fmt.Sprintf(`[0,"%s"]`, strings.Repeat("é", 501))+strings.Repeat("[1,null]", 10_000))
	const summary = "[rows.#,more,shortened]"
	c.has("POST sql", statement("select n from t limit 10000"), summary, "[10000,false,false]")
	c.has("POST sql", statement("select * from t"), summary, "[10000,true,true]")
	c.has("POST sql", statement("select note"+strings.Repeat(", note", 127)+" from t where n = 1"), summary, "[4096,true,false]")
	whole := c.expect(200, "POST sql/download?format=csv", statement("select * from t"))
	require.Equal(t, 10_002, strings.Count(whole, "\n"))
	require.Contains(t, whole, strings.Repeat("é", 501))
}
