package tableservice

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func (r *rig) rowsOf(selection flightrpc.Selection) []string {
	return strings.Fields(r.read(selection))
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
			then := r.Plans.AtOneMoment(r.ctx, "t", flightrpc.Selection{})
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
		then := r.Plans.AtOneMoment(r.ctx, "t", flightrpc.Selection{})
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
			then := r.Plans.AtOneMoment(r.ctx, "t", flightrpc.Selection{})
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
		then := r.Plans.AtOneMoment(r.ctx, "t", flightrpc.Selection{})
		r.write(w, "[1,2]")
		r.trimAll()
		then.AtCommit = new(*then.AtCommit + 1) // as if a load had committed since
		require.Equal(t, []int{1, 1, 0}, r.warningsOf(then))
	})
}
