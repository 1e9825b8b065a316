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
	"github.com/tidwall/gjson"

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

func TestConsole_ACheckFindsTheStatementsThatRemoveAllRows(t *testing.T) {
	c := openConsole(t, nil)
	c.writeTable("shop.Pay", arrowtest.Schema("n int64"), protocol.Options{}, "[1]")
	for text, command := range map[string]string{
		"DROP TABLE IF EXISTS shop.pay CASCADE":                       "DROP TABLE",
		"/* ; */ truncate tidemark.shop.pay;":                         "TRUNCATE",
		"drop materialized view shop.pay":                             "DROP MATERIALIZED VIEW",
		"alter table shop.pay replace with other":                     "ALTER TABLE",
		"delete from shop.pay -- where n = 1":                         "DELETE",
		"select ';'; delete from shop.pay where true":                 "DELETE",
		"delete from shop.pay p where (1 = 1) returning n":            "DELETE",
		"update shop.pay set n = (select 1 from t where n = 2), m=3":  "UPDATE",
		"with a as (select 1), b as (from a) update shop.pay set n=1": "UPDATE",
		"update shop.pay set n = s.n from s returning n":              "UPDATE",
		"delete from shop.pay using s":                                "DELETE",

		"merge into shop.pay p using a join b on a.n = b.n on true when matched then update set n = 1":                   "MERGE",
		"merge into shop.pay p using s on p.n = s.n when matched then do nothing when not matched by source then delete": "MERGE",
	} {
		c.has("POST sql/check", statement(text), "[writes,removals]", `[true,[{"command":"`+command+`","name":"shop.Pay"}]]`)
	}
	c.has("POST sql/check", statement("drop schema shop cascade"), "removals.#.name", `["shop"]`)
	c.has("POST sql/check", statement("drop table a, b"), "removals.#.name", `["default.a","default.b"]`)
	for text, want := range map[string]string{
		"select 'drop table pay', 'unclosed":             "[false,true,0]",
		"with a as (select 1) select * from a":           "[false,true,0]",
		"delete from pay where n = 1":                    "[true,true,0]",
		`update pay set n = 1, m = 2 where true and "n"`: "[true,true,0]",
		"create view v as select 1; select * from v;":    "[false,true,0]",
		"create view v as select 1;":                     "[true,false,0]",
		"insert into pay values (1)":                     "[true,true,0]",
		"create table other as select 1":                 "[true,true,0]",
		"create table other (n int)":                     "[true,false,0]",
		"alter table pay rename to other":                "[true,false,0]",

		"merge into pay p using s on (p.n = s.n) when matched then update set n = case when true then 1 end": "[true,true,0]",
		"merge into pay using s using (n) when matched then delete when not matched then insert":             "[true,true,0]",
		"merge into pay p using s on true when matched and p.n = 1 then delete":                              "[true,true,0]",
		"merge into pay p using s on p.n = s.n when not matched by source and p.n > 1 then delete":           "[true,true,0]",
	} {
		c.has("POST sql/check", statement(text), "[writes,cancellable,removals.#]", want)
	}
	c.expect(400, "POST sql/check", statement("delete from 'pay'"))
	c.has("GET tables/counts", "", "counts", `{"shop.Pay":1}`)
}

func TestConsole_AWriteIsNotRepeatedByItsRequestOrByADownload(t *testing.T) {
	c := openConsole(t, nil)
	c.writeTable("t", arrowtest.Schema("n int64"), protocol.Options{}, "[1]")
	insert := statement("insert into t values (2)")
	c.expect(200, "POST sql?id=a", insert)
	require.Contains(t, c.expect(409, "POST sql?id=a", insert), "was not run again")
	require.Contains(t, c.expect(409, "POST sql/download?format=csv", insert), "may only read")
	c.has("GET tables/counts", "", "counts", `{"default.t":2}`)
}

func TestConsole_APreviewWarnsOfRecordsThatWouldNotBeStored(t *testing.T) {
	c := openConsole(t, nil)
	c.writeTable("keyed", arrowtest.Schema("id int64 not null"), protocol.Options{PrimaryKey: []string{"id"}}, "[1]")
	c.writeTable("log", arrowtest.Schema("other int64"), protocol.Options{}, "[1]")
	c.expect(200, "POST topic?name=t", `{}`)
	c.expect(200, "POST topic/record?name=t", `{"value":"{\"n\": 1}"}`)
	const check = "POST ingestion/check?name=i"
	for _, settings := range []string{`"table":"new","format":"avro"`, `"table":"log","format":"avro"`, `"table":"keyed"`} {
		require.Contains(t, c.expect(200, check, `{"topic":"t",`+settings+`}`), "1 of the first 1 record would not be stored", settings)
	}
	c.has(check, `{"topic":"t","table":"log"}`, "warning", `""`)
	c.has("GET table?name=log", "", "schemas.#", "1")
	c.expect(200, "POST topic/record?name=t", `{"value":"no JSON"}`)
	require.Contains(t, c.expect(200, check, `{"topic":"t","table":"new"}`), "1 of the first 2 records would not be stored; partition 0, offset 1")
}

func TestConsole_ACheckAsksUnlessAConditionDependsOnTheRow(t *testing.T) {
	c := openConsole(t, nil)
	c.writeTable("pay", arrowtest.Schema("n int64, date int64"), protocol.Options{}, "[1, 1]")
	for removals, conditions := range map[string][]string{
		"1": {
			"1 in (1)", "1 between 0 and 2", "'a' like 'a'", "length('a') = 1", "1::date is not null", "date '2026-01-31' < now()", "exists (select 1)",
			"exists (select n from pay where n = 1)", "n = 1 or true", "(n = 1 or 1 = 1) and true", "not (n = 1 and false)", "n = n", "p.n >= P.n", "s.n = 1",
			"case when true then true end",
		},
		"0": {
			"n in (1)", `"N" = 1`, "1 = 1 and n = 1", "n = 1 or n = 2", "not (n = 1 or false)", "(n, date) in ((1, 2))", "(n + 1) * 2 = 4", "n between 1 and 2",
			"abs(n) = 1", "n in (select 1)", "exists (select 1 from s where s.n = p.n)", "(select 1) = n", "n = date", "case when n = 1 or n = 2 then true end",
		},
	} {
		for _, condition := range conditions {
			for _, text := range []string{
				"delete from pay p using s where " + condition + " returning n", "update pay as p set n = 1 where " + condition,
				"merge into pay p using s on " + condition + " when matched then delete",
			} {
				require.Equal(t, removals, gjson.Get(c.expect(200, "POST sql/check", statement(text)), "removals.#").Raw, text)
			}
		}
	}
}
