package tableservice

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *rig) rowsOf(selection flightrpc.Selection) []string {
	return strings.Fields(r.read(selection))
}

// now returns a selection of the rows that t has now.
func (r *rig) now() flightrpc.Selection {
	return r.Plans.momentOf(r.ctx, []string{"default.t"}).Tables["default.t"].Apply(flightrpc.Selection{})
}

// cutBesideWrites takes the ends of t while a row arrives just before the moment and two others after it. The reader's clock is ahead
// by some time.
func (r *rig) cutBesideWrites(ahead time.Duration) []string {
	w := r.tableWriter()
	r.write(w, "[1,0] [2,0]")
	r.Plans.now = func() time.Time {
		now := r.node.Now()
		r.write(w, "[1,1]")
		r.node.Jump(time.Millisecond)
		r.write(w, "[1,2]", "[2,2]")
		return now.Add(ahead)
	}
	c := r.Plans.cutBetweenLoads(r.ctx, []string{"default.t"}, true)
	r.Plans.now = r.node.Now
	return r.rowsOf(flightrpc.Selection{At: c.tables["default.t"].offsets()})
}

func TestAMomentLeavesOutWhatIsWrittenWhileItsOffsetsAreTaken(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			require.ElementsMatch(t, []string{"[1,0]", "[2,0]", "[1,1]"}, r.cutBesideWrites(0))
		})
	}
}

func TestAMomentHasAllAcknowledgedRowsWhateverTheClocksSay(t *testing.T) {
	for _, ahead := range []time.Duration{-time.Hour, time.Hour} {
		run(t, logByDay, func(t *testing.T, r *rig) {
			require.Subset(t, r.cutBesideWrites(ahead), []string{"[1,0]", "[2,0]"})
		})
	}
}

func TestAReadAtAMomentGetsNewerRowsRatherThanAnError(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			r.write(w, "[1,1] [2,1]")
			then := r.now()
			r.write(w, "[1,2] [3,1]")
			require.ElementsMatch(t, []string{"[1,1]", "[2,1]"}, r.rowsOf(then))
			count, err := r.countAt(then)
			require.NoError(t, err)
			require.EqualValues(t, 2, count)

			r.drop("day=2")
			require.Equal(t, []string{"[1,1]"}, r.rowsOf(then))
			if len(options.PrimaryKey) > 0 {
				r.Scans.maxUndoBytes = 1
				require.Contains(t, r.rowsOf(then), "[1,2]")
			}
		})
	}
}

func TestVersionedDeletesCanBeReadAtAMomentUntilARowIsDeleted(t *testing.T) {
	options := protocol.Options{PrimaryKey: []string{"day"}, Buckets: 2, Merge: protocol.MergeVersion, VersionColumn: "n", VersionedDeletes: true}
	run(t, options, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		r.write(w, "[1,1]")
		then := r.now()
		r.write(w, "[1,2]")
		require.Equal(t, "[1,1]", r.read(then))
		r.write(r.writer(flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}, Delete: true}), "[1,3]")
		require.Empty(t, r.read(then))
	})
}

func TestASnapshotFindsATableOfManyBucketsLaterAndNoticesLostRows(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		for _, names := range [][]string{nil, {"default.t"}} {
			run(t, options, func(t *testing.T, r *rig) {
				w := r.tableWriter()
				var want []string
				for day := range 70 {
					want = append(want, fmt.Sprintf("[%d,1]", day))
				}
				r.write(w, strings.Join(want, " "))
				sn, err := r.Plans.NewReadSnapshot(r.ctx, names, true)
				require.NoError(t, err)
				r.node.Jump(time.Millisecond)
				require.Empty(t, sn.Changed(r.ctx))
				r.write(w, "[1,2] [99,1]")
				at, err := sn.At(r.ctx, "default.t")
				require.NoError(t, err)
				require.ElementsMatch(t, want, r.rowsOf(at.Apply(flightrpc.Selection{})))
				require.Equal(t, "default.t", sn.Changed(r.ctx))
				require.NoError(t, sn.CheckRetained(r.ctx, "default.t"))

				r.trimAll()
				require.ErrorIs(t, sn.CheckRetained(r.ctx, "default.t"), ErrRowsGone)
			})
		}
	}
}

func (r *rig) trimAll() {
	for _, end := range r.ends() {
		_, err := r.Buckets.Trim(r.ctx, flightrpc.Trim{Bucket: end.Bucket, Offset: end.Offset})
		require.NoError(r.t, err)
	}
}

func TestASnapshotHasNoRowsOfATableThatHadNoPartitionYet(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		sn, err := r.Plans.NewReadSnapshot(r.ctx, nil, true)
		require.NoError(t, err)
		r.write(r.tableWriter(), "[1,1]")
		at, err := sn.At(r.ctx, "default.t")
		require.NoError(t, err)
		require.Empty(t, r.read(at.Apply(flightrpc.Selection{})))
	})
}

// warningsOf returns how many warnings a read, a count and a grouped ticket get. A ticket's must be there before its last batch.
func (r *rig) warningsOf(selection flightrpc.Selection) (counts []int) {
	ctx, warnings := warning.Collect(r.ctx)
	p, err := r.Plans.Plan(ctx, "t", selection)
	require.NoError(r.t, err)
	require.NoError(r.t, r.Scans.Read(ctx, p, func(arrow.RecordBatch, protocol.Batch) error { return nil }))
	counts = append(counts, len(warnings.Take()))

	ctx, warnings = warning.Collect(r.ctx)
	_, err = r.Plans.Count(ctx, "t", selection)
	require.NoError(r.t, err)
	counts = append(counts, len(warnings.Take()))

	grouped := withoutRange(p.Tickets[0])
	for _, ticket := range p.Tickets {
		grouped.Ranges = appendRange(grouped.Ranges, ticket)
	}
	ctx, warnings = warning.Collect(r.ctx)
	out := &warnedOutput{warnings: warnings}
	require.NoError(r.t, r.Scans.Scan(ctx, grouped, out))
	return append(counts, out.sent)
}

// warnedOutput counts the warnings that a listener would send with the batches.
type warnedOutput struct {
	warnings *warning.List
	sent     int
}

func (*warnedOutput) Begin(*arrow.Schema) error { return nil }

func (o *warnedOutput) Send(Batch) error {
	o.sent += len(o.warnings.Take())
	return nil
}

func TestAReadWarnsOnlyIfItGetsRowsFromAfterItsMoment(t *testing.T) {
	options := protocol.Options{PrimaryKey: []string{"day"}, Buckets: 2, Merge: protocol.MergeVersion, VersionColumn: "n", VersionedDeletes: true}
	for cause, happen := range map[string]func(*rig){
		"too many changes": func(r *rig) { r.Scans.maxUndoBytes = 1 },
		"a trimmed log":    (*rig).trimAll,
		"a versioned delete": func(r *rig) {
			r.write(r.writer(flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}, Delete: true}), "[1,3]")
		},
	} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			r.write(w, "[1,1]")
			then := r.now()
			r.write(w, "[1,2]")
			require.Equal(t, []int{0, 0, 0}, r.warningsOf(then), cause)
			happen(r)
			require.Equal(t, []int{1, 1, 1}, r.warningsOf(then), cause)
		})
	}
}

func TestAPlanWarnsIfItGivesUpItsMoment(t *testing.T) {
	run(t, keyedByDay, func(t *testing.T, r *rig) {
		w := r.tableWriter()
		r.write(w, "[1,1] [2,1]")
		then := r.now()
		r.write(w, "[1,2]")
		r.trimAll()
		then.AtCommit = new(*then.AtCommit + 1) // as if a load had committed since
		require.Equal(t, []int{1, 1, 0}, r.warningsOf(then))
	})
}

// beforeEachCall returns a context in which f runs whenever a right is checked, as it is before a bucket is asked for its end.
func (r *rig) beforeEachCall(f func()) context.Context {
	return auth.NewContext(r.ctx, &auth.Session{Principal: auth.User("u"), Authorizer: &auth.Authorizer{
		ACLs: func() *auth.Index { return auth.NewIndex(nil) },
		IsSuper: func(string) bool {
			f()
			return true
		},
	}})
}

// query plans a read of t, as a query of that table alone does.
func (r *rig) query(ctx context.Context) *Plan {
	p, err := r.Plans.Plan(ctx, "t", flightrpc.Selection{})
	require.NoError(r.t, err)
	require.NoError(r.t, r.Plans.PinAtOneMoment(ctx, p))
	return p
}

func (r *rig) rowsOfPlan(p *Plan) (rows []string) {
	require.NoError(r.t, r.Scans.Read(r.ctx, p, func(batch arrow.RecordBatch, _ protocol.Batch) error {
		rows = append(rows, strings.Fields(arrowtest.Text(batch))...)
		return nil
	}))
	return rows
}

func TestAQueryOfOneTableHasNoRowWithoutTheEarlierOnes(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			var written []string
			turn := make(chan struct{}, 1)
			writeNext := func() {
				turn <- struct{}{}
				defer func() { <-turn }()
				for day := range 3 {
					r.node.Jump(time.Millisecond)
					written = append(written, fmt.Sprintf("[%d,%d]", day, len(written)))
					r.write(w, written[len(written)-1])
				}
			}
			r.Plans.now = func() time.Time { // which a log's pin asks before each bucket
				writeNext()
				return r.node.Now()
			}
			writeNext()
			for range 3 {
				acknowledged := len(written)
				p := r.query(r.beforeEachCall(writeNext))
				writeNext()
				rows := r.rowsOfPlan(p)
				require.GreaterOrEqual(t, len(rows), acknowledged)
				require.Less(t, len(rows), len(written))
				require.ElementsMatch(t, written[:len(rows)], rows)
			}
		})
	}
}

func TestAQueryOfOneBucketMissesNoEarlierRowOfANewPartition(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			r.write(w, "[1,0]")
			then := r.now()
			p, err := r.Plans.Plan(r.ctx, "t", flightrpc.Selection{})
			require.NoError(t, err)
			r.write(w, "[2,1]", "[1,2]")
			require.NoError(t, r.Plans.PinAtOneMoment(r.ctx, p))
			require.ElementsMatch(t, []string{"[1,0]", "[2,1]", "[1,2]"}, r.rowsOfPlan(p))
			require.Equal(t, []string{"[1,0]"}, r.rowsOf(then))

			p, err = r.Plans.Plan(r.ctx, "t", flightrpc.Selection{Filter: "day = 1"})
			require.NoError(t, err)
			rounds := r.Plans.seen.rounds
			require.NoError(t, r.Plans.PinAtOneMoment(r.ctx, p))
			require.Equal(t, rounds, r.Plans.seen.rounds, "a query of one partition needs no moment")
		})
	}
}

func TestAQueryAsksBucketsAgainOnlyIfTheyHaveGrownSinceTheLastOne(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			for n, query := range []func(){
				func() { r.query(r.ctx) },
				func() { require.Len(t, r.now().At, 2) },
				func() {
					found, err := r.Plans.FindTables(r.ctx, FindTables{Names: []string{"t"}, SmallRows: 100})
					require.NoError(t, err)
					require.Len(t, found.Described[0].Small.At, 2)
					require.Equal(t, found.Described[0].Small.At, found.Captured.Moment.Tables["default.t"].At)
				},
			} {
				r.write(w, fmt.Sprintf("[1,%d] [2,%d]", n, n))
				for _, want := range []int{2, 1, 1} {
					before := r.Plans.seen.rounds
					query()
					require.EqualValues(t, want, r.Plans.seen.rounds-before, "query %d", n)
				}
			}
		})
	}
}

func TestTheMomentOfATableWithoutBucketsHasAnEmptyListOfOffsets(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		described := []FoundTable{{version: &TableVersion{}}}
		described[0].Table = &protocol.Table{Name: "default.t"}
		m, isMoment := r.Plans.momentOfVersions(described, []string{"default.t"}, r.Plans.seen.mark(r.node.Meta.View()))
		require.True(t, isMoment)
		require.Equal(t, []protocol.BucketOffset{}, m.Tables["default.t"].At)
	})
}

func TestAnEndThatAnotherQueryHasFoundMeanwhileDoesNotSaveARound(t *testing.T) {
	run(t, logByDay, func(t *testing.T, r *rig) {
		r.write(r.tableWriter(), "[1,1] [2,1]")
		seen := &r.Plans.seen
		began := seen.mark(r.node.Meta.View())
		ends := r.query(r.ctx).ends
		require.False(t, seen.hadBefore(began, ends))
		require.True(t, seen.hadBefore(seen.mark(r.node.Meta.View()), ends))
	})
}

func TestASnapshotWaitsForBucketsThatAQueryLeavesOut(t *testing.T) {
	for _, options := range []protocol.Options{logByDay, keyedByDay} {
		run(t, options, func(t *testing.T, r *rig) {
			w := r.tableWriter()
			r.write(w, "[1,1] [2,1]")
			var isOpening atomic.Bool
			ctx := r.beforeEachCall(func() {
				if isOpening.Swap(false) {
					_ = backoff.Sleep(r.ctx, 5*endsTimeout) // in virtual time
				}
			})
			isOpening.Store(true)
			require.Len(t, r.Plans.momentOf(ctx, []string{"default.t"}).Missed, 1)

			isOpening.Store(true)
			sn, err := r.Plans.NewReadSnapshot(ctx, []string{"default.t"}, true)
			require.NoError(t, err)
			r.write(w, "[1,2]")
			at, err := sn.At(r.ctx, "default.t")
			require.NoError(t, err)
			require.ElementsMatch(t, []string{"[1,1]", "[2,1]"}, r.rowsOf(at.Apply(flightrpc.Selection{})))
		})
	}
}
