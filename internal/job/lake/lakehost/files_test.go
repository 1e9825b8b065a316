package lakehost

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *rig) planFiles() flightrpc.FilePlan {
	r.Helper()
	plan, err := r.Lakes.PlanFiles(r.ctx, flightrpc.PlanFiles{Named: tableT})
	require.NoError(r, err)
	return plan
}

// received collects the batches of a call.
type received struct {
	schema  *arrow.Schema
	batches []arrow.RecordBatch
}

func (o *received) Begin(schema *arrow.Schema) error {
	o.schema = schema
	return nil
}

func (o *received) Send(b tableservice.Batch) error {
	rows, err := b.DecodeTrusted(o.schema)
	o.batches = append(o.batches, rows)
	return err
}

func (r *rig) tailOf(plan flightrpc.FilePlan) string {
	var out received
	for _, ticket := range plan.Tickets {
		require.NoError(r, r.Scans.Scan(r.ctx, ticket, &out))
	}
	var texts []string
	for _, rows := range out.batches {
		texts = append(texts, arrowtest.Text(rows))
	}
	return strings.Join(texts, " ")
}

func (r *rig) readFile(name string, offset, length int64) (data []byte, err error) {
	var out received
	err = r.Lakes.ReadFile(r.ctx, flightrpc.ReadFile{Table: uint64(r.table().ID), File: name, Offset: offset, Length: length}, &out)
	for _, rows := range out.batches {
		data = append(data, rows.Column(0).(*array.Binary).Value(0)...)
	}
	return data, err
}

func TestAPlanHasTheFilesWithoutTrimmedRowsAndTheRestOfTheLog(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1] [1,2] [1,3]")
		r.sync()
		r.write("[1,4]")
		r.trim(2)
		plan := r.planFiles()
		r.write("[1,5]")
		require.Len(r, plan.Files, 1)
		require.EqualValues(r, []int64{3, 2, 1}, []int64{plan.Files[0].Rows, plan.Files[0].Skip, plan.TailRows})
		r.pass(settle)
		require.Equal(r, "[1,4]", r.tailOf(plan), "also once the row has left the log")
	})
}

func TestATableWhoseFilesAndLogsDoNotGiveItsRowsHasNoPlan(t *testing.T) {
	run(t, protocol.Options{Lake: true, PrimaryKey: []string{"n"}}, func(r *rig) {
		r.write("[1,1]")
		r.sync()
		r.write("[2,1]")
		require.Equal(r, `[1,1,"-U"] [2,1,"+U"]`, r.tailOf(r.planFiles()))
		r.trim(3)
		require.Contains(r, r.planFiles().Reason, "was trimmed")
		r.sync()
		require.Len(r, r.planFiles().Files, 1)
		require.NoError(r, r.alter(protocol.Alteration{Widen: protocol.Schema{Schema: arrowtest.Schema("day string")}}))
		require.Contains(r, r.planFiles().Reason, "widened")
		r.pass(2 * time.Second)
		require.Len(r, r.planFiles().Files, 1, "the plan has started the rewrite")
	})
}

func TestALongTailStartsARoundUnlessStaleReadsAreAllowed(t *testing.T) {
	for _, stale := range []bool{false, true} {
		run(t, protocol.Options{Lake: true, LakeStaleReads: stale}, func(r *rig) {
			r.sync()
			r.write(strings.Repeat("[1,1] ", 1<<16))
			require.Empty(r, r.planFiles().Files)
			r.pass(2 * time.Second)
			require.Equal(r, stale, r.planFiles().TailRows > 0)
		})
	}
}

func TestOnlyRangesWithinATablesParquetFilesAreServed(t *testing.T) {
	run(t, logOptions(), func(r *rig) {
		r.write("[1,1]")
		r.sync()
		file := r.planFiles().Files[0]
		stored, err := r.store.Get(r.ctx, r.state().Prefix+file.Name)
		require.NoError(r, err)
		data, err := r.readFile(file.Name, 5, file.Bytes-5)
		require.NoError(r, err)
		require.Equal(r, stored[5:], data)

		refused := func(name string, offset, length int64) {
			data, err := r.readFile(name, offset, length)
			require.Equal(r, tableservice.Invalid, tableservice.KindOf(err), "%s %d %d: %v", name, offset, length, err)
			require.Empty(r, data)
		}
		for _, bounds := range [][2]int64{{-1, 1}, {0, 0}, {1, file.Bytes}, {0, math.MaxInt64}, {math.MaxInt64, 1}} {
			refused(file.Name, bounds[0], bounds[1])
		}
		for _, name := range []string{"", pointerOf(r.state()), "data/../" + file.Name, r.state().Prefix + file.Name, file.Name + "\n"} {
			refused(name, 0, 1)
		}
	})
}

func TestFilesStayWhileAClientHoldsThemAndOthersGo(t *testing.T) {
	run(t, protocol.Options{Lake: true, LakeFreshnessMs: freshness.Milliseconds(), PrimaryKey: []string{"n"}}, func(r *rig) {
		r.write("[1,1]")
		r.sync()
		plan := r.planFiles()
		hold := flightrpc.HoldFiles{Named: tableT, Version: plan.Version}
		for _, row := range []string{"[2,1]", "[3,1]", "[4,1]"} { // each replaces the only file
			r.write(row)
			r.pass(tableservice.FileHold / 2)
			require.NoError(r, r.Lakes.HoldFiles(r.ctx, hold))
		}
		_, err := r.readFile(plan.Files[0].Name, 0, 1)
		require.NoError(r, err)
		require.Len(r, r.files(".parquet"), 2)

		r.pass(tableservice.FileHold + time.Minute)
		_, err = r.readFile(plan.Files[0].Name, 0, 1)
		require.ErrorContains(r, err, "run the statement again")
		hold.Version = math.MaxInt64
		require.Equal(r, tableservice.NotFound, tableservice.KindOf(r.Lakes.HoldFiles(r.ctx, hold)))
	})
}
