package integration

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/ledger"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// startTablesWithClock returns a function that moves the node's clock forward and returns its time.
func startTablesWithClock(t *testing.T) (*tableFixture, func(time.Duration) time.Time) {
	var ahead atomic.Int64
	advance := func(d time.Duration) time.Time { return time.Now().Add(time.Duration(ahead.Add(int64(d)))) }
	m := nodetest.New(t)
	m.Config.Now = func() time.Time { return advance(0) }
	return startTablesOn(t, m), advance
}

func TestTable_ReadsSelectByOffsetTimeColumnsAndLimit(t *testing.T) {
	f, advance := startTablesWithClock(t)
	f.create("n int64, s string", protocol.Options{Compression: "zstd"})
	f.write("n int64, s string", `[0,"a"] [1,"b"]`)
	between := advance(time.Hour)
	f.write("n int64", `[2] [3]`)
	for want, options := range map[string]tableclient.ReadOptions{
		`[1,"b"] [2,null]`:  {From: tableclient.AtOffset(1), Until: tableclient.AtOffset(3)},
		`[2,null] [3,null]`: {From: tableclient.AtTime(between), Until: tableclient.AtTime(between.Add(time.Hour))},
		`["a",0] ["b",1]`:   {Until: tableclient.AtTime(between), Columns: []string{"s", "n"}, Follow: true},
		`[0] [1] [2]`:       {Columns: []string{"n"}, Limit: 3},
		``:                  {From: tableclient.Latest()},
	} {
		require.Equal(t, want, f.read(options))
	}
}

func TestTable_RowsOfEverySchemaVersionReadInTheNewest(t *testing.T) {
	for _, key := range [][]string{nil, {"k"}} {
		f := startTables(t)
		const old = "k int64, n int8, f float32, d decimal(3,1), s string, gone bool"
		f.create(old, protocol.Options{PrimaryKey: key})
		f.write(old, `[1,-1,0.5,"-1.5","a",true]`)
		stale := f.writer(tableclient.WriterOptions{})
		f.alter(protocol.Alteration{
			Drop: []string{"gone"}, Rename: map[string]string{"s": "text"}, Add: columnsOf("gone bool"),
			Widen: columnsOf("n int64, f float64, d decimal(50,1), text large_string"),
		})
		require.NoError(t, errors.Join(stale.Write(f.rows(old, `[2,2,2,"2","b",null]`)), stale.Close()))
		f.write("k int64, n int64, gone bool", `[3,300,false]`)
		for range 2 {
			require.Equal(t, `[1,-1,0.5,"-1.5","a",null] [2,2,2,"2","b",null] [3,300,null,null,null,false]`, f.all())
			require.Equal(t, `[null] [null]`, f.read(tableclient.ReadOptions{Columns: []string{"gone"}, Limit: 2}))
			f.restart()
		}
	}
}

func TestTable_BadDefinitionsChangeNothing(t *testing.T) {
	f := startTables(t)
	const schema = "k int64, f float64, s string"
	key := []string{"k"}
	for want, options := range map[string]protocol.Options{
		"1 to 4096 buckets":          {Buckets: -1},
		`no column "x"`:              {BucketKey: []string{"x"}},
		"for the primary key":        {PrimaryKey: []string{"f"}},
		"must be in the primary key": {PrimaryKey: key, PartitionBy: []string{"s"}},
		"needs a primary key":        {Merge: "first"},
		"needs a version column":     {PrimaryKey: key, Merge: "version"},
		"for the aggregate sum":      {PrimaryKey: key, Aggregates: map[string]string{"s": "sum"}},
		"unknown compression":        {Compression: "gzip"},
	} {
		_, err := f.CreateTable(f.ctx, "t", arrowtest.Schema(schema), options)
		requireStatus(t, err, codes.InvalidArgument, want)
	}
	created := f.create(schema, protocol.Options{PrimaryKey: key})
	for want, change := range map[string]protocol.Alteration{
		"cannot change":     {Widen: columnsOf("k int64")},
		"not wider":         {Widen: columnsOf("f int64"), RetentionMs: new(int64(1))},
		"not nullable":      {Add: columnsOf("x int8 not null")},
		`"s" appears twice`: {Rename: map[string]string{"f": "s"}},
		"reserved":          {Add: columnsOf("_change string")},
		"move the keys":     {Buckets: 2, Drop: []string{"s"}},
	} {
		_, err := f.AlterTable(f.ctx, "t", change)
		requireStatus(t, err, codes.InvalidArgument, want)
	}
	described, err := f.DescribeTable(f.ctx, "t")
	require.NoError(t, err)
	require.Equal(t, created, described)
}

func TestTable_Databases(t *testing.T) {
	f := startTables(t)
	create := func(name string) error {
		_, err := f.CreateTable(f.ctx, name, arrowtest.Schema("n int8"), protocol.Options{})
		return err
	}
	require.NoError(t, errors.Join(f.CreateDatabase(f.ctx, "a"), create("b.t"), create("t")))
	requireStatus(t, create("default.t"), codes.AlreadyExists, "already exists")
	requireStatus(t, create("kafka.t"), codes.InvalidArgument, "Kafka client")
	requireStatus(t, create("a.b.c"), codes.InvalidArgument, "table name")
	requireStatus(t, f.DropDatabase(f.ctx, "b"), codes.InvalidArgument, "not empty")
	names, err := f.ListTables(f.ctx, "")
	require.Equal(t, []string{"b.t", "default.t"}, names, err)
	require.NoError(t, errors.Join(f.DropTable(f.ctx, "b.t"), f.DropDatabase(f.ctx, "b")))
	names, err = f.ListDatabases(f.ctx)
	require.Equal(t, []string{"a", "default", "kafka"}, names, err)
}

func TestTable_RoutingIsStable(t *testing.T) {
	f := startTables(t)
	const schema = "k int64, day date32, s string"
	f.create(schema, protocol.Options{Buckets: 3, BucketKey: []string{"k"}, PartitionBy: []string{"day", "s"}})
	for k := range 6 {
		f.write(schema, fmt.Sprintf(`[%d,"2026-01-02","a/b"]`, k))
	}
	table, err := f.DescribeTable(f.ctx, "t")
	require.NoError(t, err)
	var keys []string
	for _, p := range table.Buckets {
		require.Equal(t, "day=2026-01-02/s=a%2Fb", p.PartitionKey)
		keys = append(keys, f.read(tableclient.ReadOptions{Buckets: []protocol.Bucket{p.Bucket}, Columns: []string{"k"}}))
	}
	require.Equal(t, []string{"[1] [3]", "[0]", "[2] [4] [5]"}, keys)
}

func TestTable_AFollowerOutlivesRestartsAndPartitions(t *testing.T) {
	f := startTables(t)
	f.create("p int8", protocol.Options{PartitionBy: []string{"p"}})
	f.write("p int8", `[1]`)
	r := f.reader(tableclient.ReadOptions{Follow: true})
	require.Equal(t, `[1]`, f.next(r, 1))
	f.restart()
	require.NoError(t, f.DropPartition(f.ctx, "t", "p=1"))
	f.write("p int8", `[2]`)
	require.Equal(t, `[2]`, f.next(r, 1))
	require.Equal(t, `[2]`, f.all())
}

func TestTable_RetentionTrimsTheLogButNotCurrentRows(t *testing.T) {
	for want, key := range map[string][]string{`[2]`: nil, `[1] [2]`: {"n"}} {
		f, advance := startTablesWithClock(t)
		bucket := f.create("n int8", protocol.Options{PrimaryKey: key}).Buckets[0].Bucket
		f.write("n int8", `[1]`)
		advance(2 * time.Hour)
		f.write("n int8", `[2]`)
		f.alter(protocol.Alteration{RetentionMs: new(time.Hour.Milliseconds())})
		require.Eventually(t, func() bool {
			state, _ := f.DescribeBucket(f.ctx, bucket)
			return state.LogStart == 1
		}, patience, poll)
		f.machine.CutPower(nodetest.Cut{})
		f.machine.Start()
		require.Equal(t, want, f.all())
	}
}

func TestTable_ADroppedTableLeavesNothingToItsSuccessor(t *testing.T) {
	f := startTables(t)
	options := protocol.Options{PrimaryKey: []string{"n"}, Buckets: 2}
	f.create("n int8", options)
	f.write("n int8", `[1] [2] [3] [4] [5]`)
	f.restart()
	require.Equal(t, `[1]`, f.lookup("n int8", `[1]`))
	stale := f.writer(tableclient.WriterOptions{})
	require.Positive(t, f.files("data/tidemark-objects/kv"))
	require.NoError(t, f.DropTable(f.ctx, "t"))
	f.create("n int8", options)
	_ = stale.Write(f.rows("n int8", `[9]`)) // Close repeats its error
	requireStatus(t, stale.Close(), codes.NotFound, "does not exist")
	require.Empty(t, f.all()+f.lookup("n int8", `[1]`))
	require.Eventually(t, func() bool {
		return f.files("data/tidemark-objects/kv") == 0 && strings.Contains(f.metrics(), "\ntidemark_tablet_open_buckets 0\n")
	}, patience, poll)
}

func (f *tableFixture) files(dir string) (n int) {
	entries, _ := f.machine.FS.List(dir)
	for _, e := range entries {
		if e.IsDir() {
			n += f.files(dir + "/" + e.Name())
		} else {
			n++
		}
	}
	return n
}

func (f *tableFixture) metrics() string {
	response, err := http.Get("http://" + f.machine.HTTPAddr() + "/metrics")
	require.NoError(f.t, err)
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	require.NoError(f.t, err)
	return string(text)
}

func TestTable_LookupsByKeyAndPrefix(t *testing.T) {
	const key = "a string, b int32"
	for _, options := range []protocol.Options{{}, {Buckets: 3}, {Buckets: 3, BucketKey: []string{"a"}, PartitionBy: []string{"b"}}} {
		f := startTables(t)
		options.PrimaryKey = []string{"a", "b"}
		f.create(key, options)
		f.write(key, `["x",1] ["x",2] ["x",3] ["xy",1]`)
		w := f.writer(tableclient.WriterOptions{Delete: true})
		require.NoError(t, errors.Join(w.Write(f.rows(key, `["x",3]`)), w.Close()))
		require.Equal(t, `["x",2] ["xy",1]`, sortedRows(f.lookup("b int64, a string", `[1,"xy"] [3,"x"] [9,"x"] [2,"x"]`)))
		require.Equal(t, `["x",1] ["x",2]`, sortedRows(f.lookup("a string", `["x"]`)))
		f.alter(protocol.Alteration{Add: columnsOf("v bool")})
		f.write(key+", v bool", `["x",1,true]`)
		require.Equal(t, `["x",1,true] ["x",2,null]`, sortedRows(f.lookup("a string", `["x"]`)))
		_, err := f.Lookup(f.ctx, "t", f.rows("b int32", `[1]`))
		requireStatus(t, err, codes.InvalidArgument, "first columns")
	}
}

func TestTable_ScanThenFollowHasNoGapOrOverlap(t *testing.T) {
	f := startTables(t)
	f.create("k int8, n int64", protocol.Options{PrimaryKey: []string{"k"}, Aggregates: map[string]string{"n": "sum"}})
	const last = 40
	var readers []*tableclient.Reader
	w := f.writer(tableclient.WriterOptions{})
	for range last {
		require.NoError(t, w.Write(f.rows("k int8, n int64", `[1,1]`)))
		readers = append(readers, f.reader(tableclient.ReadOptions{Follow: true, Columns: []string{"n"}}))
	}
	require.NoError(t, w.Close())
	for _, r := range readers {
		var n int
		_, err := fmt.Sscanf(f.next(r, 1), `[%d,"+I"]`, &n)
		require.NoError(t, err)
		for ; n < last; n++ {
			require.Equal(t, fmt.Sprintf(`[%d,"-U"] [%d,"+U"]`, n, n+1), f.next(r, 2))
		}
	}
}

func TestTable_WritersRetryThroughRestarts(t *testing.T) {
	f := startTables(t)
	load, err := ledger.StartTables(f.ctx, ledger.TableOptions{Addrs: []string{f.address}, Table: "t", Buckets: 2, Writers: 2})
	require.NoError(t, err)
	defer load.Stop()
	for range 3 {
		require.NoError(t, load.WaitAcks(f.ctx, 100))
		f.restart()
	}
	require.NoError(t, load.Finish(f.ctx))
}

func TestTable_AFollowerNeverRoundsAWidenedColumn(t *testing.T) {
	f := startTables(t)
	f.create("x float32", protocol.Options{})
	r := f.reader(tableclient.ReadOptions{Follow: true})
	f.alter(protocol.Alteration{Widen: columnsOf("x float64")})
	f.write("x float64", `[16777217]`)
	require.False(t, r.Next())
	require.ErrorContains(t, r.Err(), "does not fit")
}
