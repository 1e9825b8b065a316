package tableservice

import (
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func another() bool { return true }

// eachDay returns a row with a value for each of enough days to be gathered.
func eachDay(format string, n int) (rows string) {
	for day := range gatherMinBuckets {
		rows += fmt.Sprintf(format, day, n)
	}
	return rows
}

func TestWaitingBatchesAreStoredTogetherAndAcknowledgedEach(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		var results []flightrpc.Routed
		command := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}
		w, err := r.Writes.OpenWriter(r.ctx, command, dayAndN, WriterOptions{Routed: func(result flightrpc.Routed) { results = append(results, result) }})
		require.NoError(t, err)
		for _, rows := range []string{eachDay("[%d,%d]", 0), eachDay("[%d,%d]", 1) + "[0,1]", "[1,2]", eachDay("[%d,%d]", 3), ""} {
			require.NoError(t, w.Write(r.ctx, Input{Rows: arrowtest.Rows(t, dayAndN, rows), More: another}))
		}
		require.NoError(t, w.Close())
		require.Zero(t, r.Writes.gatheredBytes.Load())

		plan := r.pinned(flightrpc.Selection{})
		plan.KeepStoredBatches()
		require.Equal(t, []string{"[0,0]", "[0,1] [0,1] [0,3]"}, r.scan(plan.Tickets[0]).batches)
		require.Len(t, results, 5)
		for n, result := range results {
			require.Len(t, result.Buckets, []int{gatherMinBuckets, gatherMinBuckets, 1, gatherMinBuckets, 0}[n])
			for _, part := range result.Buckets {
				ticket := flightrpc.Scan{Op: flightrpc.OpScan, Bucket: part.Bucket}
				ticket.Columns = []string{"n"}
				setRange(&ticket, part.FirstOffset, part.LastOffset+1)
				require.Equal(t, strings.Repeat(fmt.Sprintf(" [%d]", n), int(part.Rows))[1:], r.scan(ticket).String())
			}
		}
	})
}

func TestARefusedBatchAmongGatheredOnesEndsTheWriteThere(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		schema := arrowtest.Schema("day string, n int64")
		_, err := r.node.Catalog.Create(r.ctx, "u", schema, logByDay)
		require.NoError(t, err)
		acknowledged := 0
		command := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"u"}}
		w, err := r.Writes.OpenWriter(r.ctx, command, schema, WriterOptions{Routed: func(flightrpc.Routed) { acknowledged++ }})
		require.NoError(t, err)
		tooLong := fmt.Sprintf("[%q,2]", strings.Repeat("x", 5000))
		for _, rows := range []string{eachDay(`["%d",%d]`, 0), eachDay(`["%d",%d]`, 1), tooLong, eachDay(`["%d",%d]`, 3)} {
			require.NoError(t, w.Write(r.ctx, Input{Rows: arrowtest.Rows(t, schema, rows), More: another}))
		}
		require.Equal(t, Invalid, KindOf(w.Close()))
		require.Equal(t, 2, acknowledged)
		counted, err := r.Plans.Count(r.ctx, "u", flightrpc.Selection{})
		require.NoError(t, err)
		require.EqualValues(t, 2*gatherMinBuckets, counted.Rows)
	})
}

func TestASchemaChangeStoresTheGatheredRowsFirst(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		for n := range 4 {
			if n == 2 {
				added := protocol.Schema{Schema: arrow.NewSchema([]arrow.Field{{Name: "m", Type: arrow.PrimitiveTypes.Int8, Nullable: true}}, nil)}
				_, err := r.DDL.AlterTable(r.ctx, flightrpc.AlterTable{Named: tableT, Alteration: protocol.Alteration{Add: added}})
				require.NoError(t, err)
			}
			require.NoError(t, w.Write(r.ctx, Input{Rows: arrowtest.Rows(t, dayAndN, eachDay("[%d,%d]", n)), More: another}))
		}
		require.NoError(t, w.Flush())
		require.Equal(t, "[0,0,null] [0,1,null] [0,2,null] [0,3,null]", r.read(flightrpc.Selection{Filter: "day = 0"}))
	})
}
