package lakehost

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/lake/laketest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func sortedOptions(sortBy ...string) protocol.Options {
	options := logOptions()
	options.SortBy = sortBy
	return options
}

func (r *rig) engine() *laketest.Table { return laketest.Open(r, r.store, r.state().MetadataKey) }

// sortedModel changes a sorted log table at random. The column day has a random key, and n the row's offset.
type sortedModel struct {
	*rig
	random *rand.Rand
	keys   []int   // by offset
	times  []int64 // likewise
	start  int
	isText bool // the key was widened
	// An incremental reader has read the offsets below readTo, up to a snapshot.
	snapshot int64
	readTo   int
}

func (m *sortedModel) lines(from, to int) (lines []string) {
	for offset := from; offset < to; offset++ {
		format := "[%d,%d]"
		if m.isText {
			format = `["%d",%d]`
		}
		lines = append(lines, fmt.Sprintf(format, m.keys[offset], offset))
	}
	return lines
}

func (m *sortedModel) append() {
	from := len(m.keys)
	for range 1 + m.random.IntN(300) {
		m.keys = append(m.keys, m.random.IntN(40))
		m.times = append(m.times, m.node.Now().UnixMilli())
	}
	m.write(strings.Join(m.lines(from, len(m.keys)), " "))
	m.pass(time.Second)
	m.sync()
}

func (m *sortedModel) change() {
	switch m.random.IntN(12) {
	case 0, 1, 2:
		m.start += m.random.IntN((len(m.keys)-m.start)/4 + 1)
		m.trim(int64(m.start))
		m.checkRead() // before a round has applied the trim
	case 3:
		sortBy := [][]string{{}, {"day"}, {"day", "n"}}[m.random.IntN(3)]
		require.NoError(m, m.alter(protocol.Alteration{SortBy: sortBy, BloomFilter: sortBy}))
	case 4:
		if !m.isText {
			m.widen("day string")
			m.isText = true
			m.snapshot = 0
		}
	case 5:
		m.purge()
		require.Empty(m, m.files(".deletes.parquet"))
		m.snapshot = 0
	case 6:
		m.append() // which the log still has
		harms["flipped"](m.rig, last(m.dataFiles(), 1))
		m.repairWithoutLoss()
	case 7:
		harms["deleted"](m.rig, m.state().MetadataKey)
		m.repairWithoutLoss()
	default:
		m.pass(3 * logRetention)
	}
	m.sync()
}

func (m *sortedModel) repairWithoutLoss() {
	m.forgetLakes()
	repair := m.repair(true)
	require.True(m, repair.Needed)
	require.Empty(m, repair.Lost)
	m.snapshot = 0
}

func (m *sortedModel) checkRead() {
	require.Equal(m, strings.Join(m.lines(m.start, len(m.keys)), " "), m.all())
	from := m.start + m.random.IntN(len(m.keys)-m.start)
	to := from + 1 + m.random.IntN(len(m.keys)-from)
	want := strings.Join(m.lines(from, to), " ")
	require.Equal(m, want, m.read(flightrpc.Selection{Offset: new(int64(from)), To: new(int64(to))}))
	require.Equal(m, want, m.read(flightrpc.Selection{Offset: new(int64(from)), Limit: new(int64(to - from))}))
	require.Equal(m, want, m.read(flightrpc.Selection{Filter: fmt.Sprintf("n >= %d and n < %d", from, to)}))
	counted, err := m.Plans.Count(m.ctx, m.table().Name, flightrpc.Selection{Offset: new(int64(from)), Filter: fmt.Sprint("n < ", to)})
	require.NoError(m, err)
	require.EqualValues(m, to-from, counted.Rows)
	first := max(slices.Index(m.times, m.times[from]), m.start)
	require.Equal(m, m.lines(first, first+1)[0], m.read(flightrpc.Selection{Timestamp: &m.times[from], Limit: new(int64(1))}))
}

func (m *sortedModel) checkEngine() {
	engine := m.engine()
	require.Equal(m, slices.Sorted(slices.Values(m.lines(m.start, len(m.keys)))), slices.Sorted(slices.Values(engine.Lines(engine.Current()))))
	status := m.status()
	require.Empty(m, status.Error)
	if sorted := engine.RequireSorted(); len(status.SortedBy) > 0 {
		require.Len(m, m.dataFiles(), sorted)
		require.EqualValues(m, len(m.keys)-m.start, status.SortedRows)
	}
	if m.snapshot != 0 {
		appended, found := engine.Appended(m.snapshot)
		require.True(m, found)
		require.ElementsMatch(m, m.lines(m.readTo, len(m.keys)), appended)
	}
	m.snapshot = engine.Current().ID
	m.readTo = len(m.keys)
}

func TestASortedLogStaysTheSameThroughTrimsRepairsPurgesAndChanges(t *testing.T) {
	options := sortedOptions("day")
	options.LakeHistoryMs = time.Hour.Milliseconds()
	for seed := range uint64(2) {
		run(t, options, func(r *rig) {
			m := &sortedModel{rig: r, random: rand.New(rand.NewPCG(7, seed))}
			mostFiles := 0
			for range 20 {
				m.append()
				m.change()
				m.checkRead()
				m.checkEngine()
				mostFiles = max(mostFiles, m.engine().LongestRun())
			}
			require.Greater(r, mostFiles, 1)
			require.Empty(r, r.check(true))
		})
	}
}

func TestAFilteredReadOfASortedFileSkipsRowGroupsAndResumesAfterItsLimit(t *testing.T) {
	run(t, sortedOptions("day"), func(r *rig) {
		const rows = 70_000
		var lines, want []string
		for n := range rows {
			lines = append(lines, fmt.Sprintf("[%d,%d]", n%1000, n))
			if n%1000 == 7 {
				want = append(want, lines[n])
			}
		}
		r.write(strings.Join(lines, " "))
		r.pass(settle)
		require.Zero(r, r.inLogs())
		var got []string
		for next := int64(0); next < rows; {
			selection := flightrpc.Selection{Offset: new(next), Filter: "day = 7", Limit: new(int64(30))}
			before := len(got)
			require.NoError(r, r.Scans.Read(r.ctx, r.plan(selection), func(rows arrow.RecordBatch, info protocol.Batch) error {
				got = append(got, arrowtest.Lines(rows)...)
				next = info.LastOffset + 1
				return nil
			}))
			if len(got)-before < 30 {
				break
			}
		}
		require.Equal(r, want, got)
	})
}

func TestAReaderOfASortedFileYieldsItsMemoryButNotItsSortedRows(t *testing.T) {
	run(t, sortedOptions("day"), func(r *rig) { // whose memory suffices for one reader
		const rows = 40_000
		r.host.sorts.MemoryBytes = 256 << 10
		r.write(sequence(0, rows))
		r.pass(settle)
		id := meta.BucketID{Table: r.table().ID, Partition: meta.NoPartition}
		readers := []tableservice.History{r.host.History(id), r.host.History(id)}
		var counters protocol.ScanCounters
		for from, next := int64(0), int64(0); from < rows/2; from = next {
			for _, reader := range readers {
				result, err := reader.Read(r.ctx, tableservice.ReadRequest{
					From: from, To: rows, MaxRows: rows, MaxBytes: 1 << 20, Columns: r.table().Newest(), Counters: &counters,
				})
				require.NoError(r, err)
				next = result.Next
				require.Equal(r, sequence(int(from), int(next)), arrowtest.Text(result.Rows))
			}
		}
		require.EqualValues(r, 2, counters.Files)
		require.Positive(r, r.host.sorts.Used())
		r.pass(maxUnused + time.Second)
		require.Zero(r, r.host.sorts.Used())
		held, _ := r.host.reads.Used()
		require.Zero(r, held)
	})
}

func TestRetentionExpiresTheOldestRowsOfASortedFile(t *testing.T) {
	options := sortedOptions("day")
	options.RetentionMs = (5 * time.Minute).Milliseconds()
	run(t, options, func(r *rig) {
		r.write("[3,0] [1,1]")
		r.pass(settle)
		r.write("[2,2] [0,3]")
		r.pass(settle)
		require.Len(r, r.dataFiles(), 1)
		r.pass(settle)
		require.Equal(r, "[2,2] [0,3]", r.all())
		require.Equal(r, "[0,3] [2,2]", r.inLake())
	})
}

func TestAPlanWaitsForTheRoundThatTrimsASortedFileAndStartsIt(t *testing.T) {
	run(t, sortedOptions("n"), func(r *rig) {
		r.write("[1,3] [1,2] [1,1]")
		r.sync()
		r.trim(1)
		require.NotEmpty(r, r.planFiles().Reason)
		r.pass(2 * time.Second)
		plan := r.planFiles()
		require.EqualValues(r, []int64{2, 0}, []int64{plan.Files[0].Rows, plan.Files[0].Skip})
	})
}

func TestAPrimaryKeyTableIsSortedByItsKeyUnlessToldOtherwise(t *testing.T) {
	options := protocol.Options{Lake: true, LakeFreshnessMs: freshness.Milliseconds(), PrimaryKey: []string{"n"}, SortBy: []string{protocol.Unsorted}}
	run(t, options, func(r *rig) {
		r.write("[3,1] [2,2] [1,4]")
		r.sync()
		r.write("[4,5] [0,3]")
		require.Empty(r, r.sync().SortedBy)
		require.Zero(r, r.engine().SortOrderID)

		for want, sortBy := range [][]string{{}, {"day"}} {
			require.NoError(r, r.alter(protocol.Alteration{SortBy: sortBy}))
			r.write(fmt.Sprintf("[%d,2]", 10+want))
			status := r.sync()
			require.Equal(r, []any{[]string{[]string{"n", "day"}[want]}, int64(5), int64(5)}, []any{status.SortedBy, status.Rows, status.SortedRows})
			require.Len(r, r.dataFiles(), r.engine().RequireSorted())
		}
		require.NoError(r, r.alter(protocol.Alteration{SortBy: []string{protocol.Unsorted}}))
		require.Empty(r, r.sync().SortedBy)
		require.Zero(r, r.engine().SortOrderID)
		require.Equal(r, "[0,3] [1,4] [11,2] [3,1] [4,5]", r.inLake())
	})
}

func TestRowsThatOnlyASortedLakeHasAreOneEndpoint(t *testing.T) {
	run(t, sortedOptions("day"), func(r *rig) {
		const million = 1 << 20
		plan := r.plan(flightrpc.Selection{})
		plan.Tickets[0].Pinned = true
		plan.Tickets[0].Offset = new(int64(0))
		plan.Tickets[0].To = new(int64(3 * million))
		require.Len(r, r.Plans.Endpoints(plan), 6)
		id := meta.BucketID{Table: r.table().ID, Partition: meta.NoPartition}
		require.NoError(r, tablethost.RaiseExtent(r.ctx, r.node.Meta, id, tablethost.Extent{Evicted: 2 * million}))
		var bounds []int64
		for _, e := range r.Plans.Endpoints(plan) {
			bounds = append(bounds, *e.Ticket.Offset, *e.Ticket.To)
		}
		require.Equal(r, []int64{0, 2.5 * million, 2.5 * million, 3 * million}, bounds)
	})
}
