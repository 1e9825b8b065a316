package rebuild

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const notedColumns = "id int64, day int32, note string"

// placedRow is a row of a log with notedColumns.
type placedRow struct {
	id, offset, commitMs int64
	bucket               bucket
	line                 string
}

// placedRows returns the rows of "t", each bucket's in order.
func (r *rig) placedRows() (placed []placedRow) {
	t := r.table()
	for b := range bucketsOf(t) {
		ticket := b.ticket(t)
		ticket.Merge = false
		require.NoError(r.t, r.service.scan(r.ctx, ticket, func(rows arrow.RecordBatch, info protocol.Batch) error {
			for row, line := range arrowtest.Lines(rows) {
				id := rows.Column(0).(*array.Int64).Value(row)
				placed = append(placed, placedRow{id: id, offset: info.BaseOffset + int64(row), commitMs: info.CommitTimestamp, bucket: b, line: line})
			}
			return nil
		}))
	}
	return placed
}

// stageUpdates adds to some changes that the lines of some rows take their places.
func (r *rig) stageUpdates(changes *RowChanges, updated []placedRow) {
	var lines []string
	positions := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
	for _, row := range updated {
		lines = append(lines, row.line)
		positions.Append(Position(nil, row.bucket.id, row.offset))
	}
	values := arrowtest.Rows(r.t, arrowtest.Schema(notedColumns), strings.Join(lines, " "))
	schema := arrowtest.Schema(notedColumns + ", position binary")
	staged, err := r.catalog.Create(r.ctx, fmt.Sprint("updated", r.table().ID), schema, protocol.Options{})
	require.NoError(r.t, err)
	w, err := r.tables.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{staged.Name}}, schema, tableservice.WriterOptions{})
	require.NoError(r.t, err)
	rows := array.NewRecordBatch(schema, append(slices.Clone(values.Columns()), positions.NewArray()), values.NumRows())
	require.NoError(r.t, w.Write(r.ctx, tableservice.Input{Rows: rows}))
	require.NoError(r.t, w.Close())
	changes.Updated = staged.ID
	changes.UpdatedRows = rows.NumRows()
}

func TestUpdatedRowsKeepTheirOrderAndTheirTimes(t *testing.T) {
	layouts := []protocol.Options{{}, byDay(), {Buckets: 3, BucketKey: []string{"day"}}, {Buckets: 2, PartitionBy: []string{"day"}}}
	for seed := range sweep.Seeds(t, sweep.Count(8, 200)) {
		random := rand.New(rand.NewPCG(seed, 0))
		run(t, notedColumns, layouts[seed%4], func(t *testing.T, r *rig) {
			r.sortDir = pick(random, "", t.TempDir())
			r.memoryBytes = pick[int64](random, 256, 1<<20)
			r.useSmallDisk() // whose reserve is small too
			for id := 0; id < 60; id += 3 {
				day := random.IntN(3)
				r.write(notedColumns, fmt.Sprintf(`[%d,%d,"a"] [%d,%[2]d,null] [%[4]d,%[2]d,"b"]`, id, day, id+1, id+2))
				r.node.Jump(time.Second)
			}
			changes := r.plannedChanges("")
			var want, updated []placedRow
			for _, row := range r.placedRows() {
				switch random.IntN(4) {
				case 0:
					_, err := changes.Removed.Add(row.bucket.id, row.offset)
					require.NoError(t, err)
					changes.RemovedRows++
					continue
				case 1, 2: // large enough for several runs of the sort
					row.line = fmt.Sprintf(`[%d,%d,%q]`, row.id, random.IntN(5), strings.Repeat("x", random.IntN(20_000)))
					updated = append(updated, row)
				}
				want = append(want, row)
			}
			random.Shuffle(len(updated), func(i, j int) { updated[i], updated[j] = updated[j], updated[i] })
			r.stageUpdates(&changes, updated)
			r.startChanges(changes)
			r.pass(time.Duration(random.IntN(300)) * time.Millisecond)
			r.interrupt()
			r.done()

			got := r.placedRows()
			for i := 1; i < len(got); i++ {
				require.True(t, got[i-1].bucket != got[i].bucket || got[i-1].id < got[i].id, "row %d comes after row %d", got[i].id, got[i-1].id)
			}
			require.Equal(t, linesWithTimes(want), linesWithTimes(got))
		})
	}
}

func linesWithTimes(rows []placedRow) (lines []string) {
	for _, row := range rows {
		lines = append(lines, fmt.Sprintf("%.20s of %d bytes at %d", row.line, len(row.line), row.commitMs))
	}
	slices.Sort(lines)
	return lines
}

func TestAnUpdatedRowExpiresWhenItWouldHave(t *testing.T) {
	run(t, notedColumns, protocol.Options{RetentionMs: time.Hour.Milliseconds()}, func(t *testing.T, r *rig) {
		r.write(notedColumns, `[1,1,"a"]`)
		r.node.Pass(50 * time.Minute)
		r.write(notedColumns, `[2,1,"b"]`)
		changes := r.plannedChanges("")
		first := r.placedRows()[0]
		first.line = `[1,1,"changed"]`
		r.stageUpdates(&changes, []placedRow{first})
		r.startChanges(changes)
		r.done()
		require.Equal(t, []string{`[1,1,"changed"]`, `[2,1,"b"]`}, r.lines("t"))
		r.node.Pass(30 * time.Minute)
		require.Equal(t, `[2,1,"b"]`, r.rows())
	})
}
