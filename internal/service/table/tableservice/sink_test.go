package tableservice

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

func TestALongWriteForgetsFinishedPartitionsAndCanReturnToThem(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		w, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}, dayAndN, WriterOptions{})
		require.NoError(t, err)
		for n := range 6 {
			require.NoError(t, w.Write(r.ctx, Input{Rows: arrowtest.Rows(t, dayAndN, fmt.Sprintf("[%d,%d]", n%5, n))}))
			require.LessOrEqual(t, len(w.sinks), 2)
			<-time.After(sinkIdleTime)
		}
		require.NoError(t, w.Close())
		require.Equal(t, "[0,0] [0,5]", r.scan(r.pinned(flightrpc.Selection{}).Tickets[0]).String())
	})
}
