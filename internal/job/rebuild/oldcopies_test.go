package rebuild

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// manyStatements are more than any list of predecessors or limit of old tables.
const manyStatements = 2*maxDiscarded + 4

func (r *rig) truncate(times int) {
	r.t.Helper()
	for range times {
		require.NoError(r.t, r.runStatement(r.ctx, r.truncation()))
	}
	r.pass(100 * time.Millisecond)
}

func (r *rig) exists(id meta.TableID) bool {
	_, exists := r.node.Meta.View().TableByID(id)
	return exists
}

func (r *rig) listed() []string {
	listed, err := r.tables.Catalog.ListTables(r.ctx, flightrpc.ListTables{})
	require.NoError(r.t, err)
	return listed.Names
}

func (r *rig) pinnedOf(name string) *tableservice.Plan {
	plan, err := r.tables.Plans.Plan(r.ctx, name, flightrpc.Selection{})
	require.NoError(r.t, err)
	require.NoError(r.t, r.tables.Plans.Pin(r.ctx, plan))
	return plan
}

func (r *rig) readPlan(plan *tableservice.Plan, visit func()) (string, error) {
	var lines []string
	err := r.tables.Scans.Read(r.ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
		lines = append(lines, arrowtest.Lines(rows)...)
		visit()
		return nil
	})
	slices.Sort(lines)
	return strings.Join(lines, " "), err
}

func (r *rig) rowsOfPlan(plan *tableservice.Plan) string {
	text, err := r.readPlan(plan, func() {})
	require.NoError(r.t, err)
	return text
}

func TestOnlyTheLatestOldTableOfManyStatementsIsKept(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		var latest *tablecatalog.Table
		for n := range sweep.Count(manyStatements, 1000) {
			r.write(dayAndN, fmt.Sprintf("[1,%d]", n))
			earlier := latest
			latest = r.table()
			r.truncate(1)
			oldName := tablecatalog.RetiredName(latest.Name, latest.ID)
			require.Equal(t, []string{latest.Name, oldName}, r.listed())
			require.LessOrEqual(t, r.node.Meta.View().TableCount(), 2+maxDiscarded)
			require.LessOrEqual(t, len(r.table().Lifecycle.Predecessors), 3+maxDiscarded)
			if earlier != nil {
				_, err := r.tables.Plans.Plan(r.ctx, tablecatalog.RetiredName(earlier.Name, earlier.ID), flightrpc.Selection{})
				require.Equal(t, tableservice.NotFound, tableservice.KindOf(err))
			}
		}
		r.node.Jump(minKeepOld)
		r.pass(2 * time.Minute)
		require.Len(t, r.node.Catalog.Names(""), 2)
		require.Len(t, r.keys(), 1)
		require.Len(t, r.lines(tablecatalog.RetiredName(latest.Name, latest.ID)), 1)
	})
}

func TestAStatementLeavesTheOldTableOfAUsersRebuildAndItsDroppedColumnsUnreadable(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		old := r.rebuild(protocol.Reshape{Buckets: 2}).OldTable
		r.alter(protocol.Alteration{Drop: []string{"n"}})
		r.truncate(manyStatements)
		require.Contains(t, r.listed(), old)
		require.ErrorContains(t, r.readOrPlanError(old), "were dropped")

		forgetful := r.table().Lifecycle // as release 0.11.0 leaves it after 16 statements
		forgetful.Predecessors = forgetful.Predecessors[1:]
		var change tablecatalog.Change
		change.Set(r.table(), r.table().Name, forgetful)
		require.NoError(t, r.catalog.Commit(r.ctx, &change))
		require.ErrorContains(t, r.readOrPlanError(old), "no longer known")
	})
}

func (r *rig) readOrPlanError(name string) error {
	plan, err := r.tables.Plans.Plan(r.ctx, name, flightrpc.Selection{})
	if err == nil {
		_, err = r.readPlan(plan, func() {})
	}
	return err
}

func TestAWriterFindsItsTableAndItsColumnsAfterAnyNumberOfStatements(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		schema := arrowtest.Schema(dayAndN)
		w, err := r.tables.Writes.OpenWriter(r.ctx, flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}, schema, tableservice.WriterOptions{})
		require.NoError(t, err)
		first := r.table()
		r.truncate(1)
		renaming := r.rebuild(protocol.Reshape{Rename: map[string]string{"n": "total"}})
		require.NoError(t, r.tables.DDL.DropTable(r.ctx, protocol.Named{Name: renaming.OldTable}))
		afterRename := r.table()
		r.truncate(manyStatements)
		require.NoError(t, errors.Join(w.Write(r.ctx, tableservice.Input{Rows: arrowtest.Rows(t, schema, "[1,7]")}), w.Close()))
		require.Equal(t, "[1,7]", r.rows())

		now := r.table().Lineage()
		renames, _ := now.RenamesSince(afterRename.Identity())
		require.Empty(t, renames)
		require.False(t, now.HasReplaced(routing.Identity{ID: uint64(first.ID)}), "it is no longer listed")
		require.False(t, now.HasReplaced(now.Identity))
		require.NoError(t, r.catalog.Drop(r.ctx, r.table()))
		again, err := r.catalog.Create(r.ctx, "t", schema, protocol.Options{})
		require.NoError(t, err)
		r.truncate(1)
		require.True(t, r.table().Lineage().HasReplaced(again.Identity()))
		require.False(t, r.table().Lineage().HasReplaced(first.Identity()))
	})
}

func TestBesideThePreviousReleaseAStatementStoresNoLineageAndDiscardsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, hosttest.Start(t, meta.LevelRelease0110), dayAndN, protocol.Options{})
		r.truncate(2)
		require.Zero(t, r.table().Lifecycle.Origin)
		require.Len(t, r.listed(), 3)
		r.node.RaiseLevel(meta.LevelRelease0120)
		r.truncate(1)
		require.Len(t, r.listed(), 2)
	})
}

func TestAWriterLearnsTheFateOfItsLastBatchAfterManyStatements(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		bucket := func() protocol.Bucket {
			return tableservice.WireBucket(meta.BucketID{Table: r.table().ID, Partition: meta.NoPartition})
		}
		var buckets []protocol.Bucket
		for range 2 {
			buckets = append(buckets, bucket())
			_, err := r.send(r.ctx, bucket(), 0, "[1,1]")
			require.NoError(t, err)
			r.truncate(1)
		}
		r.truncate(manyStatements)
		require.False(t, r.exists(meta.TableID(buckets[0].Table)), "the writer had left it")
		result, err := r.send(r.ctx, buckets[1], 0, "[1,1]")
		require.NoError(t, err)
		require.True(t, result.Duplicated)
	})
}

func TestAQueryFinishesOnItsTableWhileStatementsFollowEachOther(t *testing.T) {
	run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1]")
		first, plan := r.table(), r.pinnedOf("t")
		r.truncate(maxDiscarded)
		text, err := r.readPlan(plan, func() {
			r.truncate(maxDiscarded)
			require.True(t, r.exists(first.ID))
		})
		require.NoError(t, err)
		require.Equal(t, "[1,1]", text)
		r.pass(time.Minute)
		require.False(t, r.exists(first.ID))
		_, err = r.readPlan(plan, func() {})
		require.Equal(t, tableservice.NotFound, tableservice.KindOf(err))
	})
}

// smallDisk has some free bytes, and gets more once garbage is erased.
type smallDisk struct{ free, garbage atomic.Int64 }

func (r *rig) useSmallDisk() *smallDisk {
	d := &smallDisk{}
	d.free.Store(1 << 30)
	r.disk = &Disk{
		ReserveBytes: 1 << 20,
		Check: func(bytes int64) error {
			if bytes > d.free.Load() {
				return errors.New("the disk is full")
			}
			return nil
		},
		EraseGarbage: func(ctx context.Context) error {
			d.free.Add(d.garbage.Swap(0))
			return r.node.Host.EraseGarbage(ctx)
		},
	}
	r.interrupt()
	return d
}

func TestOldCopiesGoAtOnceWhenTheDiskIsShort(t *testing.T) {
	for name, notice := range map[string]func(*rig){
		"before a write is refused": func(r *rig) { r.write(dayAndN, "[2,2]") },
		"without a write":           func(r *rig) { r.pass(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
				disk := r.useSmallDisk()
				r.write(dayAndN, "[1,1]")
				plan := r.pinnedOf("t")
				r.truncate(3)
				disk.garbage.Store(disk.free.Swap(0))
				notice(r)
				view := r.node.Meta.View()
				require.Equal(t, 2, view.TableCount())
				require.Zero(t, view.DroppedCount()+view.DestroyedCount())
				_, err := r.readPlan(plan, func() {})
				require.Error(t, err)
			})
		})
	}
}

func TestAStatementWhoseCopyDoesNotFitFailsAndSaysSo(t *testing.T) {
	for name, isFullAtFirst := range map[string]bool{"at its start": true, "during its copy": false} {
		t.Run(name, func(t *testing.T) {
			run(t, dayAndN, protocol.Options{}, func(t *testing.T, r *rig) {
				disk := r.useSmallDisk()
				r.write(dayAndN, "[1,1] [1,2]")
				changes := r.plannedChanges("", "[1,1]")
				r.hooks.set(func(h *hooks) {
					h.early = true
					h.sealed = func() {
						h.sealed = nil
						r.write(dayAndN, "[1,3]")
						disk.free.Store(0)
					}
				})
				if isFullAtFirst {
					disk.free.Store(10)
				}
				err := r.runStatement(r.ctx, Statement{Table: r.table(), Load: changes.Load, Changes: &changes})
				require.ErrorContains(t, err, NoSpace)
				require.Contains(t, r.rows(), "[1,1] [1,2]")
				require.Equal(t, []string{"default.t"}, r.listed())
			})
		})
	}
}
