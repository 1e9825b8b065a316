package tableservice

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *rig) where(filter string) string { return r.read(flightrpc.Selection{Filter: filter}) }

func (r *rig) counted(filter string) protocol.Counted {
	r.t.Helper()
	counted, err := r.Plans.Count(r.ctx, "t", flightrpc.Selection{Filter: filter})
	require.NoError(r.t, err)
	return counted
}

func TestFilterReadsColumnsThatAreNotSelected(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), `[1, 10] [2, 20]`, `[1, 30] [1, 40] [2, 50] [1, 60]`)
		selection := flightrpc.Selection{Filter: "day = 1", Columns: []string{"n"}}
		require.Equal(t, `[10] [30] [40] [60]`, r.read(selection))
		require.EqualValues(t, -1, r.pinned(selection).Rows)

		selection.Limit = new(int64(3))
		first := r.scan(r.pinned(selection).Tickets[0])
		require.Equal(t, `[10] [30] [40]`, first.String())
		selection.Offset = new(first.infos[len(first.infos)-1].LastOffset + 1)
		require.Equal(t, `[60]`, r.read(selection))

		_, err := r.Plans.Plan(r.ctx, "t", flightrpc.Selection{Filter: "dai = 1"})
		require.Equal(t, Invalid, KindOf(err))
		require.ErrorContains(t, err, `did you mean "day"`)
	})
}

func TestFilterSkipsPartitionsBucketsAndKeys(t *testing.T) {
	options := keyedByDay
	options.Buckets, options.BucketKey = 4, []string{"n"}
	run(t, options, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		for n := range 20 {
			r.write(w, fmt.Sprintf(`[1, %d] [2, %[1]d] [3, %[1]d]`, n))
		}
		require.Equal(t, `[2,7]`, r.where("day = 2 and n = 7"))
		require.Equal(t, protocol.Counted{Rows: 1, ScanCounters: protocol.ScanCounters{
			Partitions: 1, PartitionsSkipped: 2, Buckets: 1, BucketsSkipped: 11, KeyRanges: 1, RowsRead: 1,
		}}, r.counted("day = 2 and n = 7"))
		require.EqualValues(t, 10, r.counted("day in (1, 3) and n >= 15").RowsRead)
		require.EqualValues(t, 22, r.counted("day = 1 or n = 0").Rows)

		all := r.counted("")
		require.Equal(t, []int64{60, 0}, []int64{all.Rows, all.RowsRead})

		require.Empty(t, r.where("day = 9"))
		require.Zero(t, r.counted("day = 9").Rows)
		require.Len(t, r.Plans.Endpoints(r.pinned(flightrpc.Selection{Filter: "day = 9"})), 1)
	})
}

func TestFilterAppliesToEachChange(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}}, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), `[1, 10] [2, 5]`, `[1, 3]`, `[2, 20]`)
		changes := r.scan(r.pinned(flightrpc.Selection{Changes: true, Columns: []string{"day"}, Filter: "n >= 10"}).Tickets[0])
		require.Equal(t, `[1,"+I"] [1,"-U"] [2,"+U"]`, changes.String())
		require.Len(t, changes.infos[0].Changes, 3)
		require.Equal(t, `[1,3,"+U"] [2,20,"+U"]`, r.read(flightrpc.Selection{Changes: true, Filter: "_change = '+U'"}))
	})
}

// positions records where each batch ends, also one without rows.
type positions struct {
	collected
	last int64
}

func (p *positions) Send(b Batch) error {
	p.last = b.Info.LastOffset
	return p.collected.Send(b)
}

func TestBusyTailWithoutMatchesTellsItsPosition(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		w, out := r.tableWriter(), &positions{}
		r.write(w, `[1, 0]`)
		ticket := flightrpc.Scan{Op: flightrpc.OpTail, Bucket: r.pinned(flightrpc.Selection{}).Tickets[0].Bucket, Selection: flightrpc.Selection{Filter: "day = 1"}}
		ctx, cancel := context.WithCancel(r.ctx)
		ended := make(chan error)
		go func() { ended <- r.Scans.Scan(ctx, ticket, out) }()
		for range 20 {
			r.write(w, `[2, 0]`)
			<-time.After(100 * time.Millisecond)
		}
		synctest.Wait()
		cancel()
		require.ErrorIs(t, <-ended, context.Canceled)
		require.Equal(t, `[1,0]`, out.String())
		require.Greater(t, out.last, int64(10))
	})
}

func TestFilterSkipsRangesOfTheLog(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		for day := range 5 {
			r.write(w, strings.Repeat(fmt.Sprintf(`[%d, 1] `, day), logstats.ZoneRows-1)+fmt.Sprintf(`[%d, 2]`, day))
		}
		r.write(w, `[3, 2]`)
		<-time.After(time.Second)
		counted := r.counted("day = 3")
		require.Equal(t, []int64{logstats.ZoneRows + 1, 4 * logstats.ZoneRows}, []int64{counted.Rows, counted.RowsSkipped})
		require.Equal(t, `[1,2] [3,2] [3,2]`, r.where("day in (1, 3) and n = 2"))
		require.Equal(t, protocol.Counted{Rows: 5*logstats.ZoneRows + 1, ScanCounters: protocol.ScanCounters{Buckets: 1}}, r.counted(""))
	})
}

func TestLargeRangesAreSplitIntoEndpoints(t *testing.T) {
	ticket := flightrpc.Scan{Pinned: true, Merge: true}
	setRange(&ticket, 7, 7+3*splitRows+2)
	s, plan := &Plans{}, &Plan{Table: &protocol.Table{}}
	parts := s.splitLarge(plan, []Endpoint{{Ticket: ticket}})
	require.Len(t, parts, 3)
	next := *ticket.Offset
	for _, e := range parts {
		require.Equal(t, next, *e.Ticket.Offset)
		next = *e.Ticket.To
	}
	require.Equal(t, *ticket.To, next)

	ticket.Limit = new(int64(5))
	require.Len(t, s.splitLarge(plan, []Endpoint{{Ticket: ticket}}), 1)
}
