//go:build peers

package heavy

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/docsteps"
	"github.com/tidemark-io/tidemark/interop/server"
)

const lakeTables = `
printf 'id,ts,region,n,price\n1,1969-12-31T23:30:00Z,eu,18446744073709551615,1.25\n2,2025-03-01T00:00:00Z,us,0,-3\n' |
	tidemark write events --create --lake --partition-by 'region,day(ts)' \
		--schema 'id int32, ts timestamp(ms, UTC), n uint64, price decimal(9, 2)'
tidemark table sync events
tidemark table alter events --rename price=amount --widen 'id int64' --add 'user struct<tags list<string>>'
echo '{"id": 5000000000, "ts": "2025-03-01T10:00:00Z", "region": "us", "user": {"tags": ["a"]}}' | tidemark write events
tidemark table sync events

echo '{"opens": "09:00:00", "breaks": ["12:00:00.5"]}' | tidemark write hours --create --lake --lake-portable-types --schema 'opens time(s), breaks list<time(ns)>'
tidemark table sync hours

(echo id,round; seq -f '%g,0' 1000) | tidemark write shop.users --create --lake --primary-key id --buckets 2
for round in $(seq 30); do
	(echo id,round; seq -f "%g,$round" "$round" 100 1000) | tidemark write shop.users
	tidemark table sync shop.users
done
tidemark delete shop.users 1000
tidemark table sync shop.users

tidemark write uuids "$UUIDS" --create --lake --primary-key id
tidemark table sync uuids

tidemark table create appended --schema 'id int64' --lake --lake-history 7d
for id in $(seq 120); do
	echo "{\"id\": $id}" | tidemark write appended
	tidemark table sync appended
done
`

// uuidFile writes an Arrow file with a column of UUIDs, a type that text files cannot have, and returns its path.
func uuidFile(t *testing.T) string {
	schema := arrow.NewSchema([]arrow.Field{{Name: "id", Type: extensions.NewUUIDType()}, {Name: "n", Type: arrow.PrimitiveTypes.Int32}}, nil)
	rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[
		{"id": "10000000-0000-4000-8000-000000000000", "n": 1},
		{"id": "70000000-0000-4000-8000-000000000000", "n": 2},
		{"id": "f0000000-0000-4000-8000-000000000000", "n": 3}]`))
	require.NoError(t, err)
	var file bytes.Buffer
	w, err := ipc.NewFileWriter(&file, ipc.WithSchema(schema))
	require.NoError(t, err)
	require.NoError(t, w.Write(rows))
	require.NoError(t, w.Close())
	path := filepath.Join(t.TempDir(), "uuids.arrow")
	require.NoError(t, os.WriteFile(path, file.Bytes(), 0o600))
	return path
}

func TestSparkReadsTheLakeThroughTheCatalog(t *testing.T) {
	web, err := server.FreeAddr()
	require.NoError(t, err)
	s := startTidemark(t, "--http-listen", "SASL_PLAINTEXT://"+web, "--bootstrap-user", "ann:ann-secret")
	_, err = docsteps.Run(t.Context(), lakeTables, binary, "TIDEMARK_SERVER="+s.Addr(), "TIDEMARK_FLIGHT="+s.FlightAddr(), "UUIDS="+uuidFile(t))
	require.NoError(t, err)

	cases := [][2]string{
		{"SHOW TABLES IN lake.shop", `[["shop","users","false"]]`},
		{"SELECT id, ts, n, amount FROM lake.default.events WHERE ts < '1970-01-01'", `[["1","1969-12-31 23:30:00","18446744073709551615","1.25"]]`},
		{"SELECT id, user.tags[0] AS tag FROM lake.default.events WHERE region = 'us' ORDER BY id", `[["2",null],["5000000000","a"]]`},
		{"SELECT opens, breaks FROM lake.default.hours", `[["32400000000","[43200500000]"]]`},
		{"SELECT count(*) AS n, count(DISTINCT id) AS ids, sum(round) AS rounds FROM lake.shop.users", `[["999","999","4650"]]`},
		// Java compares UUIDs as signed numbers, by which these keys lie outside their file's bounds.
		{"SELECT n FROM lake.default.uuids WHERE id = '70000000-0000-4000-8000-000000000000'", `[["2"]]`},
		{"SELECT n FROM lake.default.uuids WHERE id = 'f0000000-0000-4000-8000-000000000000'", `[["3"]]`},
		{"SELECT id FROM lake.default.uuids WHERE n = 1", `[["10000000-0000-4000-8000-000000000000"]]`},
		{"APPENDED lake.default.appended", `[["119","119"]]`},
	}
	var queries, want string
	for _, c := range cases {
		queries, want = queries+c[0]+"\n", want+c[1]+"\n"
	}
	jars, err := filepath.Glob(install.Path("iceberg-spark", "*.jar"))
	require.NoError(t, err)
	spark := install.SparkPython("lake/spark.py", "http://"+web+"/iceberg", jars[0])
	var log bytes.Buffer
	spark.Dir, spark.Stdin, spark.Stderr = t.TempDir(), strings.NewReader(queries), &log
	spark.Env = append(spark.Environ(), "SPARK_LOCAL_IP=127.0.0.1")
	got, err := spark.Output()
	require.NoError(t, err, log.String())
	require.Equal(t, want, string(got))
}
