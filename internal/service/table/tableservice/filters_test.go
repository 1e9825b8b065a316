package tableservice

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestTheBucketsOfAReadShareItsFilterAndParsingWaitsForMemory(t *testing.T) {
	run(t, keyedByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [2,2] [3,3] [3,4]")
		r.Filters.parsing = budget.New(1 << 20)
		long := flightrpc.Selection{Filter: "n in (" + strings.Repeat("7,", smallFilterBytes) + "2,3)"}
		p := r.pinned(long)
		release, err := r.Filters.Reserve(r.ctx, long.Filter)
		require.NoError(t, err)

		var found []string
		for _, ticket := range p.Tickets { // a scan that parsed the filter would wait for ever
			found = append(found, r.scan(ticket).batches...)
		}
		require.Equal(t, []string{"[2,2]", "[3,3]"}, found)
		runtime.KeepAlive(p)
		require.Equal(t, "[3,4]", r.where("n = 4"))

		ctx, cancel := context.WithTimeout(r.ctx, time.Second)
		defer cancel()
		long.Filter += " or n = 1"
		_, err = r.Plans.Plan(ctx, "t", long)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		release()
		require.Equal(t, "[1,1] [2,2] [3,3]", r.read(long))
	})
}

func TestFiltersThatNoReadUsesAreForgotten(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		require.Empty(t, r.where("n = 1"))
		runtime.GC()
		r.Filters.forgetUnused("n = 1") // as the collector will
		r.Filters.mu.Lock()
		defer r.Filters.mu.Unlock()
		require.Empty(t, r.Filters.inUse)
	})
}

func TestALimitUnderAFilterReadsFewRows(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}, Buckets: 1}, func(t *testing.T, r *rig) {
		var rows strings.Builder
		for day := range 1000 {
			fmt.Fprintf(&rows, "[%d,%d] ", day, day%2)
		}
		r.write(r.tableWriter(), rows.String())
		ticket := r.pinned(flightrpc.Selection{Filter: "day < 900 and n = 0", Limit: new(int64(2))}).Tickets[0]
		ticket.KeyOrder = flightrpc.Descending
		ticket.Explain = true
		out := r.scan(ticket)
		require.Equal(t, "[898,0] [896,0]", out.String())
		var read int64
		for _, info := range out.infos {
			read += info.Counted.RowsRead
		}
		require.EqualValues(t, 4, read)
	})
}
