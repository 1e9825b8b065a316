package tableservice

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// flushTime writes batches just after a WAL object, calls then, and returns how long they take to become durable.
func (r *rig) flushTime(w *Writer, batches int, sequence *int32, then func()) time.Duration {
	for range batches {
		input := Input{Rows: arrowtest.Rows(r.t, dayAndN, "[1,1]")}
		if sequence != nil {
			input.Sequence = new(*sequence)
			*sequence++
		}
		require.NoError(r.t, w.Write(r.ctx, input))
	}
	began := time.Now()
	then()
	require.NoError(r.t, w.Flush())
	return time.Since(began)
}

func TestAWriterThatHasEndedDoesNotWaitForTheInterval(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			r.flushTime(w, 2, nil, func() {})
			require.Positive(t, r.flushTime(w, 2*idempotentWindow, nil, func() {}), "a writer without an id has no window")
			require.Zero(t, r.flushTime(w, 1, nil, w.EndOfInput))
		})
	}
}

func TestAWriterWithAFullWindowDoesNotWaitForTheInterval(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		table, err := r.node.Catalog.Table("t")
		require.NoError(t, err)
		w := r.writer(flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &protocol.Bucket{Table: uint64(table.ID)}, WriterID: new(int64(1))})
		var sequence int32
		r.flushTime(w, 2, &sequence, func() {})
		require.Positive(t, r.flushTime(w, idempotentWindow-1, &sequence, func() {}))
		require.Zero(t, r.flushTime(w, idempotentWindow, &sequence, func() {}))
	})
}
