package tableservice

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var (
	dayAndN    = arrowtest.Schema("day int64, n int64")
	tableT     = protocol.Named{Name: "t"}
	logByDay   = protocol.Options{PartitionBy: []string{"day"}}
	keyedByDay = protocol.Options{PartitionBy: []string{"day"}, PrimaryKey: []string{"day", "n"}}
)

// rig is the service of a single node with the table "t", in virtual time.
type rig struct {
	*Service
	node *hosttest.Node
	t    *testing.T
	ctx  context.Context
}

func run(t *testing.T, options protocol.Options, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.Start(t, meta.NewestLevel)
		r := &rig{node: n, t: t, ctx: t.Context()}
		r.startService()
		_, err := n.Catalog.Create(r.ctx, "t", dayAndN, options)
		require.NoError(t, err)
		test(t, r)
	})
}

func (r *rig) startService() {
	n := r.node
	r.Service = New(Options{
		NodeID: hosttest.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, LookupBytes: 1 << 26, Now: n.Now,
		Address: func(int32) string { return "" }, Statistics: logstats.Options{MemoryBytes: 1 << 20, Log: slog.New(slog.DiscardHandler)},
	})
	r.t.Cleanup(r.Close)
}

func (r *rig) writer(command flightrpc.Put) *Writer {
	w, err := r.Writes.OpenWriter(r.ctx, command, dayAndN, WriterOptions{})
	require.NoError(r.t, err)
	r.t.Cleanup(func() { require.NoError(r.t, w.Close()) })
	return w
}

func (r *rig) tableWriter() *Writer {
	return r.writer(flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}})
}

func (r *rig) write(w *Writer, batches ...string) {
	r.t.Helper()
	for _, rows := range batches {
		require.NoError(r.t, w.Write(r.ctx, Input{Rows: arrowtest.Rows(r.t, dayAndN, rows)}))
	}
	require.NoError(r.t, w.Flush())
}

func (r *rig) pinned(selection flightrpc.Selection) *Plan {
	p, err := r.Plans.Plan(r.ctx, "t", selection)
	require.NoError(r.t, err)
	require.NoError(r.t, r.Plans.Pin(r.ctx, p))
	return p
}

func (r *rig) firstBucket() protocol.Bucket { return r.pinned(flightrpc.Selection{}).Tickets[0].Bucket }

func (r *rig) drop(key string) {
	require.NoError(r.t, r.DDL.DropPartition(r.ctx, flightrpc.NamedPartition{Named: tableT, Key: key}))
}

// collected is the result of a scan.
type collected struct {
	schema  *arrow.Schema
	batches []string
	infos   []protocol.Batch
	stall   chan struct{} // if set, Send waits for it
}

func (c *collected) Begin(schema *arrow.Schema) error {
	c.schema = schema
	return nil
}

func (c *collected) Send(b Batch) error {
	if c.stall != nil {
		<-c.stall
	}
	rows, err := b.Decode(c.schema)
	if err == nil && b.Rows > 0 {
		c.batches, c.infos = append(c.batches, arrowtest.Text(rows)), append(c.infos, b.Info)
	}
	return err
}

func (c *collected) String() string { return strings.Join(c.batches, " ") }

func (r *rig) scan(ticket flightrpc.Scan) *collected {
	r.t.Helper()
	c := &collected{}
	require.NoError(r.t, r.Scans.Scan(r.ctx, ticket, c))
	return c
}

func (r *rig) read(selection flightrpc.Selection) string {
	r.t.Helper()
	var batches []string
	require.NoError(r.t, r.Scans.Read(r.ctx, r.pinned(selection), func(rows arrow.RecordBatch, _ protocol.Batch) error {
		batches = append(batches, arrowtest.Text(rows))
		return nil
	}))
	return strings.Join(batches, " ")
}

// tail follows the first bucket, and returns a function that waits for the end.
func (r *rig) tail(selection flightrpc.Selection, out *collected) (wait func() error) {
	ticket := flightrpc.Scan{Op: flightrpc.OpTail, Bucket: r.pinned(selection).Tickets[0].Bucket, Selection: selection}
	ended := make(chan error, 1)
	go func() { ended <- r.Scans.Scan(r.ctx, ticket, out) }()
	synctest.Wait()
	return func() error { return <-ended }
}

func (r *rig) openBuckets() int64 { return r.node.Host.State().OpenBuckets }

func TestRightsAreCheckedBeforeANameIsLookedUp(t *testing.T) {
	run(t, keyedByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1]")
		stranger := auth.NewContext(r.ctx, auth.Nobody())
		for _, name := range []string{"t", "missing"} {
			_, planErr := r.Plans.Plan(stranger, name, flightrpc.Selection{})
			_, writeErr := r.Writes.OpenWriter(stranger, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{name}}, dayAndN, WriterOptions{})
			_, lookupErr := r.Lookups.OpenLookup(stranger, flightrpc.Lookup{Path: []string{name}})
			_, countErr := r.Plans.Count(stranger, name, flightrpc.Selection{})
			for _, err := range []error{planErr, writeErr, lookupErr, countErr} {
				require.Equal(t, Denied, KindOf(err))
			}
		}
		ticket := r.pinned(flightrpc.Selection{}).Tickets[0]
		require.Equal(t, Denied, KindOf(r.Scans.Scan(stranger, ticket, &collected{})))
		require.Equal(t, Denied, KindOf(r.Followers.PrepareDrop(stranger, flightrpc.OnBucket{Bucket: ticket.Bucket})))
		_, err := r.Plans.Plan(r.ctx, "missing", flightrpc.Selection{})
		require.Equal(t, NotFound, KindOf(err))
	})
}

func TestTimesSelectRowsWithoutOpeningOtherPartitions(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		r.write(w, "[1,1] [2,1]")
		r.node.Jump(time.Hour)
		middle := r.node.Now().UnixMilli()
		r.write(w, "[2,2] [3,1]")
		r.node.Pass(2 * time.Minute)
		require.EqualValues(t, 4, r.pinned(flightrpc.Selection{}).Rows)
		require.Zero(t, r.openBuckets())
		require.Equal(t, "[2,2] [3,1]", r.read(flightrpc.Selection{Timestamp: &middle}))
		require.Zero(t, r.openBuckets())
		require.Equal(t, "[1,1] [2,1]", r.read(flightrpc.Selection{ToTimestamp: &middle}))
		require.Equal(t, "[1,1] [2,1]", r.read(flightrpc.Selection{Limit: new(int64(2))}))
	})
}

func TestATicketGivesItsRowsOrFails(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		r.write(w, "[1,1] [1,2]")
		ticket, empty := r.pinned(flightrpc.Selection{}).Tickets[0], r.pinned(flightrpc.Selection{Limit: new(int64(0))}).Tickets[0]
		r.write(w, "[1,3]")
		require.Equal(t, "[1,1] [1,2]", r.scan(ticket).String())

		beyond := ticket
		beyond.To = new(int64(4))
		require.Equal(t, OutOfRange, KindOf(r.Scans.Scan(r.ctx, beyond, &collected{})))
		_, err := r.Buckets.Trim(r.ctx, flightrpc.Trim{Bucket: ticket.Bucket, Offset: 1})
		require.NoError(t, err)
		require.Equal(t, OutOfRange, KindOf(r.Scans.Scan(r.ctx, ticket, &collected{})))
		r.drop("day=1")
		require.Equal(t, NotFound, KindOf(r.Scans.Scan(r.ctx, ticket, &collected{})))
		require.Empty(t, r.scan(empty).batches)
	})
}

func TestSmallBatchesAreMergedInOrderUnlessStoredOnesAreAskedFor(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		large := strings.TrimSpace(strings.Repeat("[0,0] ", smallBatchRows+1))
		r.write(r.tableWriter(), "[1,1] [1,2]", "[1,3]", "[1,4]", large, "[1,5]", "[1,6]", "[1,7] [1,8]")
		p := r.pinned(flightrpc.Selection{Offset: new(int64(1)), To: new(int64(smallBatchRows + 8))})
		merged := r.scan(p.Tickets[0])
		require.Equal(t, []string{"[1,2]", "[1,3] [1,4]", large, "[1,5] [1,6]", "[1,7]"}, merged.batches)
		require.Equal(t, [2]int64{2, 3}, [2]int64{merged.infos[1].BaseOffset, merged.infos[1].LastOffset})
		p.KeepStoredBatches()
		require.Len(t, r.scan(p.Tickets[0]).batches, 7)
	})
}

func TestMergedChangesKeepTheirTypes(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day"}}, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1]", "[1,2]", "[2,1]")
		changes := r.scan(r.pinned(flightrpc.Selection{Changes: true}).Tickets[0])
		require.Equal(t, []string{`[1,1,"+I"] [1,1,"-U"] [1,2,"+U"] [2,1,"+I"]`}, changes.batches)
	})
}

func TestWritersTailsAndLookupsOutliveTheClosingOfAnIdleBucket(t *testing.T) {
	run(t, keyedByDay, func(t *testing.T, r *rig) {
		routed := r.tableWriter()
		r.write(routed, "[1,1]")
		direct := r.writer(flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &r.pinned(flightrpc.Selection{}).Tickets[0].Bucket})
		followed := &collected{}
		wait := r.tail(flightrpc.Selection{}, followed)
		for i, w := range []*Writer{routed, direct} {
			r.node.Pass(2 * time.Minute)
			require.Zero(t, r.openBuckets())
			r.write(w, fmt.Sprintf("[1,%d]", i+2))
		}
		r.node.Pass(2 * time.Minute)
		lookup, err := r.Lookups.OpenLookup(r.ctx, flightrpc.Lookup{Path: []string{"t"}})
		require.NoError(t, err)
		require.NoError(t, lookup.MatchKeys(dayAndN))
		found, err := lookup.Find(r.ctx, arrowtest.Rows(t, dayAndN, "[1,3] [1,4] [9,1]"), 0)
		require.NoError(t, err)
		require.Equal(t, "[1,3]", arrowtest.Text(found.Rows))
		r.Stop()
		require.ErrorIs(t, wait(), ErrShutdown)
		require.Equal(t, "[1,1] [1,2] [1,3]", followed.String())
	})
}

func TestLogBucketsStayOpenWhileTheirBatchIsRouted(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		proceed := make(chan struct{})
		w, err := r.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}, dayAndN, WriterOptions{
			Routed: func(flightrpc.Routed) { <-proceed },
		})
		require.NoError(t, err)
		require.NoError(t, w.Write(r.ctx, Input{Rows: arrowtest.Rows(t, dayAndN, "[1,2]")}))
		r.node.Pass(2 * time.Minute)

		// Opening day 1 again waits for the result of the first batch.
		written := make(chan error)
		second := Input{Rows: arrowtest.Rows(t, dayAndN, "[2,3] [1,4]")}
		go func() { written <- w.Write(r.ctx, second) }()
		r.node.Pass(2 * time.Minute)
		openMeanwhile := r.openBuckets()
		close(proceed)
		require.NoError(t, errors.Join(<-written, w.Close()))
		require.EqualValues(t, 1, openMeanwhile)
		r.node.Pass(2 * time.Minute)
		require.Zero(t, r.openBuckets())
	})
}

func TestTailsDoNotOpenABucketThatIsBeingClosed(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1]")
		id := bucketID(r.pinned(flightrpc.Selection{}).Tickets[0].Bucket)
		before, _ := r.node.Meta.View().Bucket(id)
		var waits []func() error
		for range 8 {
			waits = append(waits, r.tail(flightrpc.Selection{}, &collected{}))
		}
		r.node.Pass(2 * time.Minute)
		after, _ := r.node.Meta.View().Bucket(id)
		require.Equal(t, before.LeaderEpoch, after.LeaderEpoch)
		require.Zero(t, r.openBuckets())
		r.Stop()
		for _, wait := range waits {
			require.ErrorIs(t, wait(), ErrShutdown)
		}
	})
}

func TestALateRowCreatesItsPartitionAgain(t *testing.T) {
	options := logByDay
	options.RetentionMs = 10_000
	run(t, options, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		r.write(w, "[1,1]")
		r.drop("day=1")
		r.write(w, "[1,2]")
		require.Equal(t, "[1,2]", r.read(flightrpc.Selection{}))
		r.node.Pass(time.Minute)
		require.Empty(t, r.pinned(flightrpc.Selection{}).Tickets)
		r.write(w, "[1,3]")
		require.Equal(t, "[1,3]", r.read(flightrpc.Selection{}))
	})
}

func TestATailOfADroppedPartitionGetsItsDeletesOrFails(t *testing.T) {
	run(t, keyedByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [1,2] [2,1]")
		prompt, slow := &collected{}, &collected{stall: make(chan struct{})}
		waitPrompt, waitSlow := r.tail(flightrpc.Selection{Changes: true}, prompt), r.tail(flightrpc.Selection{Changes: true}, slow)
		r.drop("day=1")
		close(slow.stall)
		require.NoError(t, waitPrompt())
		require.Equal(t, `[1,1,"+I"] [1,2,"+I"] [1,1,"-D"] [1,2,"-D"]`, prompt.String())
		require.Equal(t, NotFound, KindOf(waitSlow()))
		require.Equal(t, "[2,1]", r.read(flightrpc.Selection{}))
	})
}

func TestATailEndsWithoutAnErrorWhenRetentionRemovesItsEmptyPartition(t *testing.T) {
	options := keyedByDay
	options.RetentionMs = 10_000
	run(t, options, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1]")
		followed := &collected{}
		wait := r.tail(flightrpc.Selection{Changes: true}, followed)
		r.write(r.writer(flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}, Delete: true}), "[1,1]")
		r.node.Pass(time.Second)
		r.node.Pass(time.Minute)
		require.NoError(t, wait())
		require.Equal(t, `[1,1,"+I"] [1,1,"-D"]`, followed.String())
	})
}

func TestManyBucketsShareEndpoints(t *testing.T) {
	options := protocol.Options{PartitionBy: []string{"day"}, BucketKey: []string{"n"}, Buckets: 4000}
	run(t, options, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [1,2] [2,1] [3,1]")
		for _, pin := range []bool{true, false} {
			p, err := r.Plans.Plan(r.ctx, "t", flightrpc.Selection{})
			require.NoError(t, err)
			if pin {
				require.NoError(t, r.Plans.Pin(r.ctx, p))
			}
			endpoints := r.Plans.Endpoints(p)
			require.LessOrEqual(t, len(endpoints), groupedEndpoints)
			var rows []string
			for _, e := range endpoints {
				rows = append(rows, r.scan(e.Ticket).batches...)
			}
			require.ElementsMatch(t, strings.Fields("[1,1] [1,2] [2,1] [3,1]"), rows)

			endpoints[0].Ticket.Ranges = []byte{0x80}
			require.Equal(t, Invalid, KindOf(r.Scans.Scan(r.ctx, endpoints[0].Ticket, &collected{})))
		}
	})
}

func TestAWriteIsRefusedWithoutSpace(t *testing.T) {
	run(t, protocol.Options{}, func(t *testing.T, r *rig) {
		r.Writes.spaceError = func(_, _ int64) error { return errors.New("the disk is full") }
		require.Equal(t, Exhausted, KindOf(r.tableWriter().Write(r.ctx, Input{Rows: arrowtest.Rows(t, dayAndN, "[1,1]")})))
		require.Empty(t, r.read(flightrpc.Selection{}))
	})
}

func TestAReadFailsIfAPartitionWhoseRowsItPromisedIsDropped(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [2,1]")
		p := r.pinned(flightrpc.Selection{})
		r.drop("day=1")
		require.Equal(t, NotFound, KindOf(r.Scans.Read(r.ctx, p, func(arrow.RecordBatch, protocol.Batch) error { return nil })))
	})
}

func TestTheLimitOfACountIsForAllBucketsTogether(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [1,2] [2,1] [2,2]")
		counted, err := r.Plans.Count(r.ctx, "t", flightrpc.Selection{Filter: "n > 0", Limit: new(int64(3))})
		require.NoError(t, err)
		require.EqualValues(t, 3, counted.Rows)
	})
}

func TestALookupByAPrefixSearchesEveryBucketWithinItsByteLimit(t *testing.T) {
	run(t, protocol.Options{PrimaryKey: []string{"day", "n"}, Buckets: 4}, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [1,2] [1,3] [1,4] [1,5] [1,6] [2,1]")
		day := arrowtest.Schema("day int64")
		lookup, err := r.Lookups.OpenLookup(r.ctx, flightrpc.Lookup{Path: []string{"t"}})
		require.NoError(t, err)
		require.NoError(t, lookup.MatchKeys(day))
		found, err := lookup.Find(r.ctx, arrowtest.Rows(t, day, "[1]"), 0)
		require.NoError(t, err)
		require.ElementsMatch(t, strings.Fields("[1,1] [1,2] [1,3] [1,4] [1,5] [1,6]"), strings.Fields(arrowtest.Text(found.Rows)))

		_, err = lookup.Find(r.ctx, arrowtest.Rows(t, day, "[1]"), 16)
		require.ErrorContains(t, err, "max_bytes")
	})
}
