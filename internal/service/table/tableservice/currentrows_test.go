package tableservice

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestCurrentRowsHaveTheColumnsAndRowsThatAreAskedFor(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		schema := arrowtest.Schema("k int64, long string, n int64, s string")
		_, err := r.node.Catalog.Create(r.ctx, "wide", schema, protocol.Options{PrimaryKey: []string{"k"}})
		require.NoError(t, err)
		w, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"wide"}}, schema, WriterOptions{})
		require.NoError(t, err)
		long := strings.Repeat("x", 127) // the first length that takes two bytes
		require.NoError(t, w.Write(r.ctx, Input{Rows: arrowtest.Rows(t, schema, `[1,"`+long+`",10,"a"] [2,null,20,"b"] [3,"`+long[1:]+`",null,"c"] [4,"y",40,"d"]`)}))
		require.NoError(t, w.Close())

		for want, selection := range map[string]flightrpc.Selection{
			`["a",1] ["b",2] ["c",3] ["d",4]`: {Columns: []string{"s", "k"}},
			`["b"] ["d"]`:                     {Columns: []string{"s"}, Filter: "n >= 20"},
			`[20,2]`:                          {Columns: []string{"n", "k"}, Filter: "n >= 20 and s <> 'a'", Limit: new(int64(1))},
			`[4,"y",40,"d"]`:                  {Filter: "s = 'd'"},
			`[3]`:                             {Columns: []string{"k"}, Filter: "n is null"},
			"":                                {Filter: "s = 'e'"},
		} {
			p, err := r.Plans.Plan(r.ctx, "wide", selection)
			require.NoError(t, err)
			require.Equal(t, want, r.scan(p.Tickets[0]).String())
			counted, err := r.Plans.Count(r.ctx, "wide", selection)
			require.NoError(t, err)
			require.Len(t, strings.Fields(want), int(counted.Rows))
		}
	})
}

func TestCurrentRowsOfManyFilesArriveInKeyOrder(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"n"}}, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		var all, odd []string
		for file := range 6 {
			rows := []string{fmt.Sprintf("[0,%d]", 2*file), fmt.Sprintf("[1,%d]", 2*file+1)}
			all = append(all, rows...)
			odd = append(odd, rows[1])
			r.write(w, strings.Join(rows, " "))
			table, err := r.node.Catalog.Table("t")
			require.NoError(t, err)
			open, err := r.node.Host.Bucket(r.ctx, meta.BucketID{Table: table.ID, Partition: meta.NoPartition})
			require.NoError(t, err)
			require.NoError(t, open.KV.Snapshot(r.ctx))
			open.Release()
		}
		for want, selection := range map[string]flightrpc.Selection{
			strings.Join(all, " "):       {},
			strings.Join(odd, " "):       {Filter: "day = 1"},
			strings.Join(all[3:10], " "): {Filter: "n between 3 and 9"},
			strings.Join(all[:5], " "):   {Filter: "day >= 0", Limit: new(int64(5))},
		} {
			p, err := r.Plans.Plan(r.ctx, "t", selection)
			require.NoError(t, err)
			for range 20 { // how far a scan reads ahead differs each time
				require.Equal(t, want, r.scan(p.Tickets[0]).String())
			}
		}
	})
}
