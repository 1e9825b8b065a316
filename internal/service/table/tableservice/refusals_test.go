package tableservice

import (
	"cmp"
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// writeToBucket writes one batch to the first bucket, and waits for the result.
func (r *rig) writeToBucket(rows string, info flightrpc.PutBatch) error {
	w, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppend, Bucket: new(r.firstBucket())}, dayAndN, WriterOptions{})
	require.NoError(r.t, err)
	err = w.Write(r.ctx, Input{Rows: arrowtest.Rows(r.t, dayAndN, rows), PutBatch: info})
	return cmp.Or(err, w.Close())
}

func TestALogTableTakesNoDeletes(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		_, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}, Delete: true}, dayAndN, WriterOptions{})
		require.ErrorContains(t, err, "no primary key")
		require.ErrorContains(t, r.writeToBucket("[1,1]", flightrpc.PutBatch{Changes: []byte{arrowbatch.Delete}}), "no primary key")
		require.Empty(t, r.read(flightrpc.Selection{}))
	})
}

func TestADeleteCreatesNoTable(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		_, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"missing"}, Delete: true}, dayAndN, WriterOptions{})
		require.Equal(t, NotFound, KindOf(err))
	})
}

func TestABucketRefusesTheRowsOfAnotherPartition(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [2,1]")
		require.ErrorContains(t, r.writeToBucket("[1,2] [2,2]", flightrpc.PutBatch{}), `partition "day=2"`)
		require.Equal(t, "[1,1] [2,1]", r.read(flightrpc.Selection{}))
	})
}

func TestAnOpenWriterFailsAtAValueOfADroppedColumn(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		w := r.writer(flightrpc.Put{Op: flightrpc.OpAppend, Bucket: new(r.firstBucket())})
		_, err := r.DDL.AlterTable(r.ctx, flightrpc.AlterTable{Named: tableT, Drop: []string{"n"}})
		require.NoError(t, err)
		r.write(w, "[1,null]")
		require.Equal(t, Aborted, KindOf(w.Write(r.ctx, Input{Rows: arrowtest.Rows(t, dayAndN, "[2,7]")})))
		require.Equal(t, "[1]", r.read(flightrpc.Selection{}))
	})
}

func TestAColumnGetsNoTypeThatLacksOneOfItsValues(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		widen := func(column string) error {
			alteration := protocol.Alteration{Widen: protocol.Schema{Schema: arrowtest.Schema(column)}}
			_, err := r.DDL.AlterTable(r.ctx, flightrpc.AlterTable{Named: tableT, Alteration: alteration})
			return err
		}
		r.write(r.tableWriter(), "[1,9007199254740993]")
		require.ErrorContains(t, widen("n float64"), "outside the range")
		require.NoError(t, widen("day float64"))
	})
}

func TestASwapLeavesNoIngestedNameWithoutAJob(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.Hooks.Feeders.Add(func(_ *meta.State, table *tablecatalog.Table) []Feed {
			if table.Name == "default.copy" {
				return nil
			}
			return []Feed{{Problems: func(context.Context) []Problem { return nil }}}
		})
		for _, name := range []string{"copy", "ingested"} {
			_, err := r.node.Catalog.Create(r.ctx, name, dayAndN, protocol.Options{})
			require.NoError(t, err)
		}
		swap := func(name, other string) error {
			return r.DDL.SwapTables(r.ctx, flightrpc.RenameTable{Name: name, To: other})
		}
		require.ErrorContains(t, swap("t", "copy"), `an ingestion fills table "default.t"`)
		require.ErrorContains(t, swap("copy", "t"), `an ingestion fills table "default.t"`)
		require.NoError(t, swap("t", "ingested"))
	})
}

func TestACountThatBeginsBeforeTheFirstCopyEndsIsRefused(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1]")
		var isCopied atomic.Bool
		r.Plans.now = func() time.Time { // which the plan of a filter calls
			isCopied.Store(true)
			return r.node.Now()
		}
		r.Hooks.Feeders.Add(func(*meta.State, *tablecatalog.Table) []Feed {
			return []Feed{{Problems: func(context.Context) []Problem {
				if isCopied.Load() {
					return nil
				}
				return []Problem{{Message: "it lacks rows", Pause: "pause"}}
			}}}
		})
		count := flightrpc.CountRows{Named: tableT, Filter: "n > 0"}
		_, err := r.Plans.CountRows(r.ctx, count)
		require.ErrorContains(t, err, "it lacks rows")
		counted, err := r.Plans.CountRows(WithStaleReads(r.ctx), count)
		require.NoError(t, err)
		require.EqualValues(t, 1, counted.Rows)
		require.True(t, isCopied.Load())
	})
}

func TestAnAddedColumnIsNotTakenForADroppedOneByANodeThatIsBehind(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		alter := func(a protocol.Alteration) {
			_, err := r.DDL.AlterTable(r.ctx, flightrpc.AlterTable{Named: tableT, Alteration: a})
			require.NoError(t, err)
		}
		before := r.lookUp("t")
		alter(protocol.Alteration{Add: protocol.Schema{Schema: arrowtest.Schema("added int64")}})
		ticket := flightrpc.Scan{Op: flightrpc.OpScan, SchemaID: new(r.lookUp("t").Newest().ID)}
		_, err := r.Scans.selectColumns(r.ctx, ticket, before)
		require.NoError(t, err)

		alter(protocol.Alteration{Drop: []string{"added"}})
		_, err = r.Scans.selectColumns(r.ctx, ticket, r.lookUp("t"))
		require.ErrorContains(t, err, "was dropped")
	})
}

func TestARepeatedSwapDoesNotSwapBack(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		_, err := r.node.Catalog.Create(r.ctx, "other", dayAndN, protocol.Options{})
		require.NoError(t, err)
		table, err := r.Catalog.DescribeTable(r.ctx, tableT)
		require.NoError(t, err)
		swap := flightrpc.RenameTable{Named: tableT, To: "other", TableID: table.ID}
		require.NoError(t, r.DDL.SwapTables(r.ctx, swap))
		require.Equal(t, Aborted, KindOf(r.DDL.SwapTables(r.ctx, swap)))
	})
}
