package convert

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/formernames"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// rowsIn converts records for a table that exists, and returns the JSON of each row. It fails if the table would have to change.
func rowsIn(t *testing.T, columns string, former formernames.Names, spec protocol.IngestionSpec, schemas []string, records []Record) (rows []string) {
	table := declare(t, columns).Schema
	c := New(spec, avroSchemas{texts: schemas}, 1<<20)
	c.SetFormerNames(former)
	changes, err := c.Decode(t.Context(), records, table)
	require.NoError(t, err)
	for _, part := range changes.Rows {
		require.Nil(t, c.Grow(table, spec.Options, part))
	}
	b, err := c.Assemble(t.Context(), records, changes, table, spec.Options.PrimaryKey)
	require.NoError(t, err)
	for row := range b.Index {
		rows = append(rows, KeyText(b.Rows, arrowcast.Names(table), row))
	}
	for _, f := range b.Failures {
		rows = append(rows, fmt.Sprint("failure ", f.Index))
	}
	return rows
}

var amountWithoutPassword = formernames.Names{"amt": {Name: "amount"}, "password": {IsDropped: true}}

func TestJSONFollowsRenamesAndDropsAtAnyDepth(t *testing.T) {
	former := formernames.Names{
		"amt": {Name: "amount"}, "password": {IsDropped: true},
		"lines": {Name: "items", Fields: formernames.Names{"n": {Name: "count"}, "secret": {IsDropped: true}}},
	}
	records := recordsOf(
		"", `{"amt":1,"password":"x","lines":[{"n":2,"secret":3}]}`,
		"", `{"amount":2}`,
		"", `{"amt":3,"amount":3}`,
		"", `{"amount":null,"amt":4}`,
		"", `{"amount":5,"amt":null}`,
	)
	for _, strict := range []bool{false, true} {
		got := rowsIn(t, "amount int64, items list<struct<count int64>>", former, protocol.IngestionSpec{Strict: strict}, nil, records)
		require.Equal(t, []string{`1,[{"count":2}],`, "2,null,", "3,null,", "4,null,", "5,null,"}, got)
	}
	require.JSONEq(t, `{"amt":1,"amount":2}`, string(renameJSON(onlyRenames(former), []byte(`{"amt":1,"amount":2}`), 0)), "two values are two fields")
}

func TestAFilterReadsARenamedFieldByEitherNameAndADroppedOne(t *testing.T) {
	schemas := []string{`{"type":"record","name":"R","fields":[{"name":"amt","type":"long"},{"name":"password","type":"string"}]}`}
	for name, records := range map[string][]Record{
		"JSON": recordsOf("", `{"amt":1,"password":"a"}`, "", `{"amt":2,"password":"b"}`),
		"Avro": recordsOf("", avro(1, 1, "a"), "", avro(1, 2, "b")),
	} {
		for _, where := range []string{"amt > 1", "amount > 1", "password = 'b'"} {
			got := rowsIn(t, "amount int64", amountWithoutPassword, protocol.IngestionSpec{Where: where}, schemas, records)
			require.Equal(t, []string{"2,"}, got, "%s: %s", name, where)
		}
	}
}

func TestATombstoneFindsARenamedKey(t *testing.T) {
	spec := protocol.IngestionSpec{Options: protocol.Options{PrimaryKey: []string{"amount"}}}
	records := recordsOf(`{"amt":1}`, `{"amt":1,"n":2}`, `{"amt":1}`, "")
	require.Equal(t, []string{"1,2,", "1,null,"}, rowsIn(t, "amount int64 not null, n int64", amountWithoutPassword, spec, nil, records))
}

func TestJacksonsArraysFillDeclaredDatesAndTimes(t *testing.T) {
	records := recordsOf(
		"", `{"d":[2027,1,8],"ts":[2027,1,8,10,15,30,123000000],"t":[10,15]}`,
		"", `{"d":[2027,1,9],"ts":[2027,1,8,10,15],"t":[10,15,30,5000]}`,
		"", `{"d":[2027,2,30]}`, "", `{"d":[2027,1]}`, "", `{"d":[2027,null,1]}`, "", `{"d":[2027,1,8,10,15]}`,
		"", `{"ts":[2027,1,8,10]}`, "", `{"ts":[2027,1,8,10,15,30,1]}`, "", `{"t":[25,0]}`,
	)
	const columns = "d date, ts timestamp(us), t time(us)"
	iso := rowsIn(t, columns, nil, protocol.IngestionSpec{}, nil, recordsOf(
		"", `{"d":"2027-01-08","ts":"2027-01-08T10:15:30.123","t":"10:15:00"}`,
		"", `{"d":"2027-01-09","ts":"2027-01-08T10:15:00","t":"10:15:30.000005"}`,
	))
	got := rowsIn(t, columns, nil, protocol.IngestionSpec{Strict: true}, nil, records)
	require.Equal(t, append(iso, "failure 2", "failure 3", "failure 4", "failure 5", "failure 6", "failure 7", "failure 8"), got)
	require.Equal(t, iso[1:], rowsIn(t, columns, nil, protocol.IngestionSpec{Where: "d > '2027-01-08'"}, nil, records[:2]))
}

func TestPathsIntoHeadersAreRefused(t *testing.T) {
	column := func(path string) []protocol.IngestionColumn {
		return []protocol.IngestionColumn{{Name: "t", Path: path}}
	}
	headers := []string{"headers"}
	for _, spec := range []protocol.IngestionSpec{
		{Columns: column("_headers.ce_type")}, {Columns: column("_headers.ce_type"), Include: headers}, {Columns: column("_key"), Include: []string{"key"}},
		{Where: "_headers['x'] = 'y'"}, {Where: "_headers.x = 'y'", Include: headers}, {Where: "_headers is null"},
	} {
		require.NoError(t, CheckSpec(spec))
		require.Error(t, CheckPaths(spec), "%+v", spec)
	}
	for _, spec := range []protocol.IngestionSpec{{Columns: column(`"_headers".x`)}, {Columns: column("_key")}, {Where: "ce_type = 'y'"}} {
		require.NoError(t, CheckPaths(spec))
	}
}
