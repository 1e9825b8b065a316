package rebuild

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// needDifferences makes the next service store them.
func (r *rig) needDifferences(needs DifferenceNeeds) {
	r.differenceReader = func(*tablecatalog.Table) (*DifferenceNeeds, error) { return &needs, nil }
}

// beginReadingAfterFirstCall is [rig.needDifferences] for a view that is created once a statement has asked for its readers.
func (r *rig) beginReadingAfterFirstCall(needs DifferenceNeeds) {
	var exists atomic.Bool
	r.differenceReader = func(*tablecatalog.Table) (*DifferenceNeeds, error) {
		if !exists.Swap(true) {
			return nil, nil
		}
		return &needs, nil
	}
}

// difference returns the removed and the added rows of the statement that has replaced a table.
func (r *rig) difference(old meta.TableID) [2]string {
	copied := r.service.CopyOf(old)
	require.NotNil(r.t, copied)
	var lines [2][]string
	for number := range copied.DifferenceParts {
		part, err := r.service.DifferencePart(r.ctx, old, number)
		require.NoError(r.t, err)
		for side, stream := range [][]byte{part.Removed, part.Added} {
			if stream == nil {
				continue
			}
			reader, err := ipc.NewReader(bytes.NewReader(stream))
			require.NoError(r.t, err)
			for reader.Next() {
				lines[side] = append(lines[side], arrowtest.Lines(reader.RecordBatch())...)
			}
		}
	}
	return [2]string{strings.Join(slices.Sorted(slices.Values(lines[0])), " "), strings.Join(slices.Sorted(slices.Values(lines[1])), " ")}
}

func (r *rig) differenceObjects() []objstore.Info {
	objects, err := objstore.ListAll(r.ctx, r.node.Objects().List, r.service.objectPrefix())
	require.NoError(r.t, err)
	return objects
}

func TestADifferenceHasBothVersionsOfAnUpdatedRowOrNeither(t *testing.T) {
	run(t, notedColumns, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(notedColumns, `[1,1,"a"] [2,1,"b"] [3,1,"c"] [4,1,"d"]`)
		old, placed := r.table(), r.placedRows()
		changes := r.plannedChanges("", `[4,1,"d"]`)
		placed[0].line = `[1,2,"expired"]`
		placed[1].line = `[2,2,"updated"]`
		r.stageUpdates(&changes, placed[:2])
		b, err := r.node.Host.Bucket(r.ctx, placed[0].bucket.id)
		require.NoError(t, err)
		require.NoError(t, b.Trim(r.ctx, 1))
		b.Release()
		r.stop()
		r.needDifferences(DifferenceNeeds{Columns: []string{"note", "id"}})
		r.startService()
		r.startChanges(changes)
		r.done()
		require.Equal(t, [2]string{`[2,"b"] [4,"d"]`, `[2,"updated"]`}, r.difference(old.ID))

		require.NoError(t, r.service.Erase(r.ctx, old.ID))
		require.Len(t, r.differenceObjects(), 1, "a view may still need it")
		retired, err := r.catalog.ByID(old.ID)
		require.NoError(t, err)
		require.NoError(t, r.catalog.Drop(r.ctx, retired))
		r.pass(2 * time.Minute)
		require.Empty(t, r.differenceObjects())
	})
}

func TestADifferenceIsTakenAgainForAViewThatBeginsDuringTheStatement(t *testing.T) {
	run(t, notedColumns, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(notedColumns, `[1,1,"a"] [2,1,"b"]`)
		old := r.table()
		r.stop()
		r.beginReadingAfterFirstCall(DifferenceNeeds{Columns: []string{"note"}, Started: []meta.TableID{7}})
		r.startService()
		r.startChanges(r.plannedChanges("", `[2,1,"b"]`))
		r.done()
		require.Equal(t, [2]string{`["b"]`, ""}, r.difference(old.ID))
	})
}

func TestAStatementThatChangesMoreThanAReaderCanTakeLeavesNothing(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.stop()
		r.needDifferences(DifferenceNeeds{MaxBytes: 1})
		r.startService()
		r.write(dayAndN, "[1,1]")
		r.startChanges(r.plannedChanges("", "[1,1]"))
		require.Contains(t, r.ended().Reason, "change fewer rows at once")
		r.pass(time.Second)
		require.Equal(t, "[1,1]", r.rows())
		require.Empty(t, r.differenceObjects())
	})
}

// The requests to the store count as L's. A reader that has the old table's rows and the difference must have those of the new one
// below the copy's ends.
func TestEveryOrderOfAStatementsDifferenceAndATakeover(t *testing.T) {
	exploreDifference(t, (*rig).needDifferences)
}

func TestEveryOrderOfATakeoverOfAStatementWhoseViewBeginsLate(t *testing.T) {
	exploreDifference(t, (*rig).beginReadingAfterFirstCall)
}

func exploreDifference(t *testing.T, need func(*rig, DifferenceNeeds)) {
	bound := orders.DefaultBound()
	bound.Faults = 1 // all pairs take minutes
	orders.Explore(t, bound, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first, second *rig
		var old *tablecatalog.Table
		w.Prepare("the table is filled, and a MERGE begins", func(context.Context) {
			leader = newRig(w.T, hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("L", mem.New())), dayAndN, byDay())
			leader.write(dayAndN, "[1,1] [1,2] [2,3] [2,4]")
			old = leader.table()
			leader.stop()
			need(leader, DifferenceNeeds{Columns: []string{"day", "n"}, Started: []meta.TableID{7}})
			leader.startChanges(leader.plannedChanges("[3,5]", "[1,1]"))
			first = leader.connect(w.OpenLog("A", metadata))
			second = leader.connect(w.OpenLog("B", metadata))
		})
		w.Step("A", "copies and swaps", func(ctx context.Context) { first.own(ctx, old.ID) })
		w.Step("B", "takes the rebuild over", func(ctx context.Context) { second.own(ctx, old.ID) })
		w.Settle()
		var difference [2]string
		var copiedRows int64
		w.Prepare("the rebuild ends, and a writer goes on", func(context.Context) {
			leader.startService()
			leader.done()
			leader.write(dayAndN, "[1,6] [2,7]")
			difference = leader.difference(old.ID)
			for _, end := range leader.service.CopyOf(old.ID).Ends {
				copiedRows += end
			}
		})
		if difference != [2]string{"[1,1]", "[3,5]"} || copiedRows != 4 {
			w.Failf("the difference is %q, and a reader goes on after %d rows", difference, copiedRows)
		}
	})
}
