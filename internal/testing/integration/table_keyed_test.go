package integration

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (f *tableFixture) delete(keys string) {
	f.t.Helper()
	w := f.writer(tableclient.WriterOptions{Delete: true})
	require.NoError(f.t, errors.Join(w.Write(f.rows("k int64", keys)), w.Close()))
}

func TestTable_WritesThatTheMergeRuleIgnoresStallNoReader(t *testing.T) {
	const schema = "k int64, v int64, s string"
	for _, options := range []protocol.Options{{Merge: protocol.MergeFirst}, {VersionColumn: "v"}} {
		f, only := startTables(t), []string{"s"}
		options.PrimaryKey = []string{"k"}
		f.create(schema, options)
		f.write(schema, `[1,5,"kept"]`)
		tail := f.reader(tableclient.ReadOptions{Columns: only, Changes: true, Follow: true})
		w := f.writer(tableclient.WriterOptions{})
		for range 1000 {
			require.NoError(t, w.Write(f.rows(schema, `[1,4,"ignored"]`)))
		}
		require.NoError(t, w.Flush())
		require.Equal(t, `["kept"]`, f.read(tableclient.ReadOptions{Columns: only}))
		require.Equal(t, `["kept","+I"]`, f.read(tableclient.ReadOptions{Columns: only, Changes: true}))
		require.NoError(t, errors.Join(w.Write(f.rows(schema, `[2,1,"next"]`)), w.Close()))
		require.Equal(t, `["kept","+I"] ["next","+I"]`, f.next(tail, 2))
	}
}

func TestTable_LimitsAndColumnSubsetsAfterDeletesAndASnapshot(t *testing.T) {
	f, random, model := startTables(t), rand.New(rand.NewPCG(1, 2)), map[int]int{}
	f.create("k int64, v int64", protocol.Options{PrimaryKey: []string{"k"}})
	change := func() {
		var upserts, deletes []string
		for v := range 1000 {
			k := random.IntN(1000)
			model[k], upserts = v, append(upserts, fmt.Sprintf("[%d,%d]", k, v))
		}
		for _, k := range append(random.Perm(1000)[:300], 0, 999) {
			delete(model, k)
			deletes = append(deletes, fmt.Sprintf("[%d]", k))
		}
		f.write("k int64, v int64", strings.Join(upserts, " "))
		f.delete(strings.Join(deletes, " "))
	}
	change()
	f.restart()
	require.Positive(t, f.files("data/tidemark-objects/kv"), "a clean stop takes a snapshot")
	change()
	for names, format := range map[string]string{"k": "[%[1]d]", "v": "[%[2]d]", "k v": "[%d,%d]", "v k": "[%[2]d,%[1]d]"} {
		var want []string
		for _, k := range slices.Sorted(maps.Keys(model)) {
			want = append(want, fmt.Sprintf(format, k, model[k]))
		}
		n := len(want)
		for limit, rows := range map[int]int{0: n, 1: 1, n - 1: n - 1, n: n, n + 1: n} {
			got := f.read(tableclient.ReadOptions{Columns: strings.Fields(names), Limit: int64(limit)})
			require.Equal(t, want[:rows], strings.Fields(got), "columns %s, limit %d", names, limit)
		}
	}
}

func TestTable_RowsOfAnOlderSchemaAreUpdatedAndDeleted(t *testing.T) {
	f := startTables(t)
	f.create("k int64, n int8", protocol.Options{PrimaryKey: []string{"k"}})
	f.write("k int64, n int8", `[1,-1] [2,-2] [3,-3]`)
	f.alter(protocol.Alteration{Add: columnsOf("s string"), Widen: columnsOf("n int64")})
	f.write("k int64, s string", `[1,"old"] [4,"new"]`)
	f.delete(`[2]`)
	check := func() {
		require.Equal(t, `[1,-1,"old"] [3,-3,null] [4,null,"new"]`, f.all())
		require.Equal(t, `["old"] [null]`, f.read(tableclient.ReadOptions{Columns: []string{"s"}, Limit: 2}))
		require.Equal(t, `[1,-1,null,"-U"] [1,-1,"old","+U"] [4,null,"new","+I"] [2,-2,null,"-D"]`,
			f.read(tableclient.ReadOptions{Changes: true, From: tableclient.AtOffset(3)}))
	}
	check()
	f.restart()
	check()
}

func TestTable_DeleteCreatesNoPartition(t *testing.T) {
	f := startTables(t)
	f.create("k int64", protocol.Options{PrimaryKey: []string{"k"}, PartitionBy: []string{"k"}})
	w := f.writer(tableclient.WriterOptions{Delete: true})
	f.write("k int64", `[1] [2] [3]`) // partitions that w has not seen

	require.NoError(t, errors.Join(w.Write(f.rows("k int64", `[1] [8]`)), w.Close()))
	require.EqualValues(t, 2, w.Acknowledged())
	command := &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: []byte(`{"op": "append_table", "path": ["t"], "delete": true}`)}
	require.NoError(t, putBatches(f.ctx, f.plain, command, "", f.rows("k int64", `[9] [2]`)))

	require.Equal(t, `[3]`, f.all())
	table, err := f.DescribeTable(f.ctx, "t")
	require.NoError(t, err)
	require.Len(t, table.Buckets, 3)
}
