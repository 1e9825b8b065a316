package tableservice

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// bulkWrite sends pairs of batches, 4 ms apart, and waits for the acknowledgements after every so many batches. It returns how many
// times the log's durable end has moved, and how long the writer has waited.
func (r *rig) bulkWrite(w *Writer, batches, rows, flushEvery int) (objects int, waited time.Duration) {
	input := Input{Rows: arrowtest.Rows(r.t, dayAndN, strings.Repeat("[1,1] ", rows))}
	var last time.Time
	w.options.Appended = func(flightrpc.Appended) {
		if !time.Now().Equal(last) {
			objects++
		}
		last = time.Now()
	}
	for i := range batches {
		if w.command.WriterID != nil {
			input.Sequence = new(int32(i))
		}
		require.NoError(r.t, w.Write(r.ctx, input))
		if (i+1)%flushEvery == 0 {
			began := time.Now()
			require.NoError(r.t, w.Flush())
			waited += time.Since(began)
		}
		if i%2 == 1 {
			<-time.After(4 * time.Millisecond)
		}
	}
	w.EndOfInput()
	began := time.Now()
	require.NoError(r.t, w.Flush())
	require.Zero(r.t, time.Since(began), "the end of the input ends a wait")
	return objects, waited
}

func TestOnlyLargeBatchesOfAWriterThatDoesNotWaitShareWALObjects(t *testing.T) {
	// A writer that sends without waiting is past its first pause after half of the batches.
	const batches, large, never = 400, 8192, 1000
	for name, c := range map[string]struct {
		writerID         *int64
		rows, flushEvery int
		minObjects       int
		maxObjects       int
		maxWaited        time.Duration
	}{
		"never waits":          {rows: large, flushEvery: never, minObjects: 204, maxObjects: 210},
		"has a window":         {rows: large, flushEvery: never, writerID: new(int64(1)), minObjects: 260, maxObjects: 270},
		"small batches":        {rows: 10, flushEvery: never, minObjects: batches, maxObjects: batches},
		"waits for each batch": {rows: large, flushEvery: 1, minObjects: batches, maxObjects: batches, maxWaited: batches / 2 * time.Millisecond},
		"waits now and then":   {rows: large, flushEvery: 10, minObjects: 380, maxObjects: batches, maxWaited: 40*time.Millisecond + 2*bulkLinger},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, protocol.Options{}, func(t *testing.T, r *rig) {
				table, err := r.node.Catalog.Table("t")
				require.NoError(t, err)
				w := r.writer(flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &protocol.Bucket{Table: uint64(table.ID)}, WriterID: c.writerID})
				objects, waited := r.bulkWrite(w, batches, c.rows, c.flushEvery)
				require.GreaterOrEqual(t, objects, c.minObjects)
				require.LessOrEqual(t, objects, c.maxObjects)
				require.LessOrEqual(t, waited, c.maxWaited)
			})
		})
	}
}
