package compat

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// stockRows also undoes the last of the [statements].
const stockRows = `
printf 'shop,item,count\nnorth,oar,8\nnorth,rope,3\nsouth,oar,1\n' | tidemark write shop.stock --create --primary-key shop,item --buckets 1`

const queriedTables = stockRows + `
tidemark table create shop.typed --buckets 1 --primary-key id --schema 'id int64, small int8, huge uint64, ratio float32, price decimal(9, 2), ok bool, name string,
	raw binary, day date, seen timestamp, tags list<string>, place struct<x: int32>, counts map<string, int32>'
echo '{"id": 9007199254740993, "small": -1, "huge": 18446744073709551615, "ratio": 0.5, "price": 19.90, "ok": true, "name": "Bodø \"a\"", "raw": "oar",' \
	'"day": "2026-01-02", "seen": "2026-01-02T03:04:05.678", "tags": ["a,b", null], "place": {"x": 1}, "counts": {"k": 2}}
{"id": 2}' | tidemark write shop.typed
`

var httpReads = []request{
	{method: "GET", path: "/v0/tables/shop.stock/rows?key=north&key=oar"},
	{method: "GET", path: "/v0/tables/shop.stock/rows?key=north&format=jsonl"},
	{method: "GET", path: "/v0/tables/shop.stock/rows?key=west&key=oar"},
	{method: "GET", path: "/v0/tables/shop.typed/rows?key=9007199254740993"},
	{method: "GET", path: "/v0/tables/shop.typed/rows?key=9007199254740993&numbers=text&format=jsonl"},
	{method: "GET", path: "/v0/tables/shop.typed/rows?key=two"},
	{method: "GET", path: "/v0/tables/absent/rows?key=1"},
	{method: "GET", path: "/v0/sql?format=jsonl&param=oar&q=" + url.QueryEscape("select shop, count from shop.stock where item = ? order by 1")},
	{method: "POST", path: "/v0/sql", body: "select * from shop.typed order by id"},
	{method: "POST", path: "/v0/sql", body: `{"q": "select shop, sum(count) as n from shop.stock where count > ? group by 1", "params": [2]}`},
	{method: "POST", path: "/v0/sql", body: "delete from shop.stock where count = 1"},
	{method: "POST", path: "/v0/sql", body: "selec 1"},
}

// statement is sent with the simple protocol, unless it has parameters. In its text, $new is a name that no table has yet.
type statement struct {
	text       string
	parameters []string
	isBinary   bool
}

var statements = []statement{
	{text: "select * from shop.typed order by id"},
	{text: "select * from shop.typed where id = $1", parameters: []string{"9007199254740993"}},
	{text: "select * from shop.typed where id = $1", parameters: []string{"9007199254740993"}, isBinary: true},
	{text: "select shop, sum(count) as n, avg(count) as mean from shop.stock where count > $1 group by 1", parameters: []string{"2"}},
	{text: "set search_path = shop; set timezone = 'Europe/Oslo'"},
	{text: "select '2026-01-02 03:04:05Z'::timestamptz as seen, interval 90 minute as took, count(*) as n from stock"},
	{text: "begin; declare c cursor for select item from stock order by count; fetch 2 from c; close c; commit"},
	{text: "copy (select * from stock order by count) to stdout with (format csv, header)"},
	{text: "select column_name, data_type, is_nullable from information_schema.columns where table_name = 'typed' order by ordinal_position"},
	{text: "select matviewname from pg_catalog.pg_matviews order by 1"},
	{text: "create table $new as select count from stock"},
	{text: "insert into $new values (30), (40)"},
	{text: "select sum(count) as n from $new"},
	{text: "insert into stock values ('east', 'sail', 5)"},
	{text: "delete from stock where shop = 'east'"},
	{text: "begin; insert into $new values (1)"},
	{text: "select 1"},
	{text: "rollback"},
	{text: "select * from absent"},
	{text: "selec 1"},
	{text: "update stock set count = 0"},
}

func connect(t *testing.T, postgresAddr string) *pgconn.PgConn {
	conn, err := pgconn.Connect(deadline(t), "postgres://ana@"+postgresAddr+"/tidemark?sslmode=disable")
	require.NoError(t, err)
	return conn
}

// answers returns a server's answers to [httpReads] and [statements]. Of an error it has only the code, since messages may improve.
func answers(t *testing.T, s *server.Server, postgresAddr, newTable string) string {
	var all strings.Builder
	for _, r := range httpReads {
		got := r.send(t, s)
		if got.status >= 400 {
			got.body = ""
		}
		fmt.Fprintf(&all, "> %s %s %s\n%d %s\n%s\n", r.method, r.path, r.body, got.status, got.contentType, got.body)
	}
	conn := connect(t, postgresAddr)
	defer func() { require.NoError(t, conn.Close(deadline(t))) }()
	for _, each := range statements {
		fmt.Fprintln(&all, ">", each.text)
		each.text = strings.ReplaceAll(each.text, "$new", newTable)
		err := each.run(t, conn, &all)
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok {
			fmt.Fprintln(&all, "error", refusal.Code)
		} else {
			require.NoError(t, err, each.text)
		}
	}
	return all.String()
}

// run prints the columns with their types, the rows and the command tag of each result.
func (s statement) run(t *testing.T, conn *pgconn.PgConn, out *strings.Builder) error {
	var results []*pgconn.Result
	var err error
	switch {
	case strings.HasPrefix(s.text, "copy"):
		_, err = conn.CopyTo(deadline(t), out, s.text)
	case s.parameters == nil:
		results, err = conn.Exec(deadline(t), s.text).ReadAll()
	default:
		var values [][]byte
		for _, text := range s.parameters {
			values = append(values, []byte(text))
		}
		var formats []int16
		if s.isBinary {
			formats = []int16{1}
		}
		result := conn.ExecParams(deadline(t), s.text, values, nil, nil, formats).Read()
		results, err = []*pgconn.Result{result}, result.Err
	}
	for _, result := range results {
		for _, column := range result.FieldDescriptions {
			fmt.Fprintf(out, "%s:%d(%d) ", column.Name, column.DataTypeOID, column.TypeModifier)
		}
		fmt.Fprintln(out, result.CommandTag)
		for _, row := range result.Rows {
			for _, value := range row {
				if value == nil {
					out.WriteString("null ")
				} else {
					fmt.Fprintf(out, "%q ", value)
				}
			}
			fmt.Fprintln(out)
		}
	}
	return err
}

// requireAnswers compares with the release's, and makes sure that those are results and not a list of errors.
func requireAnswers(t *testing.T, released, now string) {
	// Up to 0.6.0, the catalog's columns were text where PostgreSQL has name or varchar.
	corrected := strings.NewReplacer(
		"column_name:25(", "column_name:19(", "matviewname:25(", "matviewname:19(", "data_type:25(", "data_type:1043(", "is_nullable:25(", "is_nullable:1043(",
		// Up to 0.10.0, there was no UPDATE.
		"count = 0\nerror 0A000", "count = 0\nUPDATE 3",
		// Up to 0.11.0, a transaction block refused a write.
		"BEGIN\nerror 25001\n> select 1\nerror 25P02\n", "BEGIN\nINSERT 0 1\n> select 1\n?column?:23(-1) SELECT 1\n\"1\" \n",
	)
	require.Equal(t, corrected.Replace(released), now)
	for _, want := range []string{
		`{"shop":"north","item":"oar","count":8}`, `"id":"9007199254740993"`, `{"shop":"south","count":1}`,
		`"18446744073709551615"`, `"north" "11" "5.5"`, `"2026-01-02 04:04:05+01"`, "FETCH 2", "INSERT 0 2", `"82"`, "DELETE 1",
	} {
		require.Contains(t, now, want)
	}
}
