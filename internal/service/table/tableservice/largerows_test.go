package tableservice

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	largeRow     = 2 << 20
	largeColumns = "k int64, v string"
)

// withLargeRows makes the table "big" with three rows, and a budget for two of them.
func (r *rig) withLargeRows(options protocol.Options) {
	options.Buckets = 1
	_, err := r.node.Catalog.Create(r.ctx, "big", arrowtest.Schema(largeColumns), options)
	require.NoError(r.t, err)
	r.writeLargeRows("1", "2", "3")
	r.Scans.largeRows = newLargeRows(2*largeCopies*largeRow + largeRow)
}

func (r *rig) writeLargeRows(keys ...string) {
	schema := arrowtest.Schema(largeColumns)
	w, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"big"}}, schema, WriterOptions{})
	require.NoError(r.t, err)
	for _, key := range keys {
		require.NoError(r.t, w.Write(r.ctx, Input{Rows: arrowtest.Rows(r.t, schema, "["+key+`,"`+strings.Repeat("x", largeRow)+`"]`)}))
		require.NoError(r.t, w.Flush())
	}
	require.NoError(r.t, w.Close())
}

func (r *rig) readLargeRows(selection flightrpc.Selection, take func()) (rows int64, err error) {
	p, err := r.Plans.Plan(r.ctx, "big", selection)
	if err != nil {
		return 0, err
	}
	err = r.Scans.Read(r.ctx, p, func(batch arrow.RecordBatch, _ protocol.Batch) error {
		rows += batch.NumRows()
		take()
		return nil
	})
	return rows, err
}

func TestReadersOfLargeRowsTakeTurns(t *testing.T) {
	for name, options := range map[string]protocol.Options{"log": {}, "primary key": {PrimaryKey: []string{"k"}}} {
		t.Run(name, func(t *testing.T) {
			run(t, protocol.Options{}, func(t *testing.T, r *rig) {
				r.withLargeRows(options)
				var holding, rows atomic.Int64
				var readers sync.WaitGroup
				proceed := make(chan struct{})
				for range 8 {
					readers.Go(func() {
						read, _ := r.readLargeRows(flightrpc.Selection{}, func() {
							holding.Add(1)
							<-proceed
						})
						rows.Add(read)
					})
					synctest.Wait()
				}
				require.EqualValues(t, 2, holding.Load())
				close(proceed)
				readers.Wait()
				require.EqualValues(t, 8*3, rows.Load())
				require.Zero(t, r.Scans.largeRows.heldBytes())
			})
		})
	}
}

func TestAReadOfLargeRowsAtAnEarlierOffsetFreesItsMemory(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.withLargeRows(protocol.Options{PrimaryKey: []string{"k"}})
		table, err := r.Catalog.DescribeTable(r.ctx, protocol.Named{Name: "big"})
		require.NoError(t, err)
		at := []protocol.BucketOffset{{Bucket: table.Buckets[0].Bucket, Offset: 3}}
		r.writeLargeRows("1")

		rows, err := r.readLargeRows(flightrpc.Selection{At: at}, func() {})
		require.NoError(t, err)
		require.EqualValues(t, 3, rows)
		require.Zero(t, r.Scans.largeRows.heldBytes())
	})
}

func TestAReaderOfLargeRowsIsRefusedWhileOthersTakeNothing(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.withLargeRows(protocol.Options{})
		var paused sync.WaitGroup
		proceed := make(chan struct{})
		for range 2 {
			paused.Go(func() { _, _ = r.readLargeRows(flightrpc.Selection{}, func() { <-proceed }) })
			synctest.Wait()
		}
		_, err := r.readLargeRows(flightrpc.Selection{}, func() {})
		require.ErrorIs(t, err, errNoScanMemory)
		r.write(r.tableWriter(), "[1,1]")
		require.Equal(t, "[1,1]", r.read(flightrpc.Selection{}), "small rows do not wait")
		close(proceed)
		paused.Wait()
	})
}

func TestTheScanThatIsReadFirstDoesNotWaitForThoseBehindIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := newLargeRows(2 * largeCopies * largeRow)
		open := func(ctx context.Context) *scanMemory { return budget.open(withRank(ctx, newRank()), scanSubject{}) }
		first := open(t.Context())
		for range 2 {
			require.NoError(t, open(t.Context()).cover(largeRow, 1))
		}
		require.NoError(t, first.cover(largeRow, 1))

		impatient, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, open(impatient).cover(largeRow, 1), context.DeadlineExceeded)
		require.Empty(t, budget.waiters)
	})
}
