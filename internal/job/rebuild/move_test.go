package rebuild

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/logtablet"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const dayAndN = "day int32, n int64"

func byDay() protocol.Options { return protocol.Options{PartitionBy: []string{"day"}} }

// lock returns the load that holds a table's lock for a statement.
func (r *rig) lock(t *tablecatalog.Table) tablecatalog.Load {
	r.t.Helper()
	name := fmt.Sprint("statement", t.ID)
	if _, found := tablecatalog.FindLoad(r.node.Meta.View(), name); !found {
		l := tablecatalog.Load{Staged: name, Node: hosttest.NodeID, NodeEpoch: r.node.Epoch()}
		var change tablecatalog.Change
		change.Lock(&l, t.ID)
		change.PutLoad(l)
		require.NoError(r.t, r.node.Catalog.Commit(r.ctx, &change))
	}
	l, _ := tablecatalog.FindLoad(r.node.Meta.View(), name)
	return l
}

// plannedChanges removes some rows of "t", and adds others unless they are empty.
func (r *rig) plannedChanges(added string, removed ...string) RowChanges {
	r.t.Helper()
	t := r.table()
	changes := RowChanges{Load: r.lock(t).Staged, Removed: OffsetSet{}, Schema: t.Newest().ID}
	for b := range bucketsOf(t) {
		require.NoError(r.t, r.service.scan(r.ctx, b.ticket(t), func(rows arrow.RecordBatch, info protocol.Batch) error {
			for row, line := range arrowtest.Lines(rows) {
				if slices.Contains(removed, line) {
					_, err := changes.Removed.Add(b.id, info.BaseOffset+int64(row))
					require.NoError(r.t, err)
					changes.RemovedRows++
				}
			}
			return nil
		}))
	}
	require.EqualValues(r.t, len(removed), changes.RemovedRows)
	if added != "" {
		name := fmt.Sprint("added", t.ID)
		staged, err := r.node.Catalog.Create(r.ctx, name, t.Newest().Schema, protocol.Options{})
		require.NoError(r.t, err)
		require.NoError(r.t, r.tryPut(flightrpc.Put{Path: []string{name}}, dayAndN, added))
		changes.Added = staged.ID
		changes.AddedRows = int64(strings.Count(added, "["))
	}
	return changes
}

func (r *rig) startChanges(changes RowChanges) {
	r.t.Helper()
	r.startAndLose(Statement{Table: r.table(), Load: changes.Load, Changes: &changes})
}

// change runs a statement, and returns the name of the old table and the number of rows that the rebuild has written.
func (r *rig) change(added string, removed ...string) (old string, written int64) {
	r.t.Helper()
	changes := r.plannedChanges(added, removed...)
	before := r.node.Host.State().AppendedRows
	r.startChanges(changes)
	return r.done().OldTable, r.node.Host.State().AppendedRows - before
}

func (r *rig) bucketOf(t *tablecatalog.Table, key string) protocol.Bucket {
	p, exists := t.PartitionOf(key)
	require.True(r.t, exists, key)
	return tableservice.WireBucket(meta.BucketID{Table: t.ID, Partition: p.ID})
}

// send writes one batch of the writer 7.
func (r *rig) send(ctx context.Context, b protocol.Bucket, sequence int32, rows string) (result flightrpc.Appended, _ error) {
	schema := arrowtest.Schema(dayAndN)
	command := flightrpc.Put{Op: flightrpc.OpAppend, Bucket: &b, WriterID: new(int64(7))}
	w, err := r.tables.Writes.OpenWriter(ctx, command, schema, tableservice.WriterOptions{Appended: func(a flightrpc.Appended) { result = a }})
	if err != nil {
		return result, err
	}
	err = w.Write(ctx, tableservice.Input{Rows: arrowtest.Rows(r.t, schema, rows), Sequence: &sequence})
	err = cmp.Or(w.Close(), err)
	return result, err
}

func (r *rig) readError(name string) error {
	plan, err := r.tables.Plans.Plan(r.ctx, name, flightrpc.Selection{})
	require.NoError(r.t, err)
	return r.tables.Scans.Read(r.ctx, plan, func(arrow.RecordBatch, protocol.Batch) error { return nil })
}

func TestAStatementWritesOnlyThePartitionsThatItChanges(t *testing.T) {
	hashed := byDay()
	hashed.Buckets = 3
	hashed.BucketKey = []string{"n"}
	for _, options := range []protocol.Options{byDay(), hashed} {
		run(t, dayAndN, options, func(t *testing.T, r *rig) {
			r.write(dayAndN, "[1,1] [1,2] [2,3] [2,4] [3,5] [3,6] [4,7] [4,8]")
			for _, step := range []struct {
				added, removed, want string
				written              int64
			}{
				{"", "[1,1]", "[1,2] [2,3] [2,4] [3,5] [3,6] [4,7] [4,8]", 1},
				{"[2,9]", "[2,3]", "[1,2] [2,4] [2,9] [3,5] [3,6] [4,7] [4,8]", 2},
				{"[4,5] [5,0]", "[3,5]", "[1,2] [2,4] [2,9] [3,6] [4,5] [4,7] [4,8] [5,0]", 5},
				{"", "[1,2]", "[2,4] [2,9] [3,6] [4,5] [4,7] [4,8] [5,0]", 0},
			} {
				before := r.rows()
				old, written := r.change(step.added, step.removed)
				require.Equal(t, step.want, r.rows())
				require.Equal(t, step.written, written)
				require.Equal(t, before, r.rowsOf(old))
			}
		})
	}
}

func TestTheMetadataOfASchemaDoesNotPreventAMove(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		require.NoError(t, r.node.Catalog.Drop(r.ctx, r.table()))
		schema := arrow.NewSchema(arrowtest.Schema(dayAndN).Fields(), new(arrow.NewMetadata([]string{"pandas"}, []string{"{}"})))
		_, err := r.node.Catalog.Create(r.ctx, "t", schema, byDay())
		require.NoError(t, err)
		r.write(dayAndN, "[1,1] [2,2]")
		_, written := r.change("", "[1,1]")
		require.Zero(t, written)
		require.Equal(t, "[2,2]", r.rows())
	})
}

func TestAStatementTakesNoEffectAfterItsNodeHasRestarted(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [2,2]")
		r.stop()
		r.startChanges(r.plannedChanges("", "[1,1]"))
		ofEarlierProcess := r.lock(r.table())
		ofEarlierProcess.NodeEpoch--
		var change tablecatalog.Change
		change.PutLoad(ofEarlierProcess)
		require.NoError(t, r.node.Catalog.Commit(r.ctx, &change))
		r.startService()
		require.Equal(t, "its statement was cut off", r.ended().Reason)
		require.Equal(t, "[1,1] [2,2]", r.rows())
	})
}

func TestMovedRowsOutliveTheOldTablesAndTheirGarbage(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [1,2] [1,3] [2,4] [3,5]")
		first, _ := r.change("", "[1,1]")
		firstPlan := r.pinnedOf(first)
		r.write(dayAndN, "[2,6]")
		second, _ := r.change("", "[1,2]")
		secondPlan := r.pinnedOf(second)
		r.change("", "[3,5]")
		r.node.Restart()
		r.connectTables()
		r.interrupt()
		require.Equal(t, "[1,1] [1,2] [1,3] [2,4] [3,5]", r.rowsOfPlan(firstPlan))
		require.Equal(t, "[1,2] [1,3] [2,4] [2,6] [3,5]", r.rowsOfPlan(secondPlan))

		r.node.Jump(defaultKeepOld)
		r.node.Pass(time.Hour)
		view := r.node.Meta.View()
		require.Equal(t, []string{"default.t"}, r.node.Catalog.Names(""))
		require.Equal(t, 2, view.StreamCount())
		require.Zero(t, view.DroppedCount()+view.DestroyedCount())
		require.Empty(t, slices.Collect(view.CheckTables()))
		require.Equal(t, "[1,3] [2,4] [2,6]", r.rows())
	})
}

func TestAWritersBatchesCountOnlyInTheTableThatTookThem(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [2,2]")
		old := r.bucketOf(r.table(), "day=2")
		_, err := r.send(r.ctx, old, 0, "[2,3]")
		require.NoError(t, err)
		r.hooks.set(func(h *hooks) {
			h.sealed = func() { // a retry must not open the bucket, or learn anything wrong about its batch
				_, err := r.node.Host.Bucket(r.ctx, meta.BucketID{Table: meta.TableID(old.Table), Partition: 1})
				require.Equal(t, tableservice.Unavailable, tableservice.KindOf(err))
			}
		})
		r.change("", "[1,1]")

		result, err := r.send(r.ctx, old, 0, "[2,3]")
		require.NoError(t, err)
		require.True(t, result.Duplicated)
		_, err = r.send(r.ctx, old, 1, "[2,4]")
		require.ErrorContains(t, err, protocol.TableReplaced)
		for _, isRetry := range []bool{false, true} {
			result, err = r.send(r.ctx, r.bucketOf(r.table(), "day=2"), 0, "[2,4]")
			require.NoError(t, err)
			require.Equal(t, isRetry, result.Duplicated)
			r.node.Pass(time.Minute) // which closes the bucket
		}
		require.Equal(t, "[2,2] [2,3] [2,4]", r.rows())
	})
}

func TestAReadThatWasPlannedBeforeAMoveGetsTheOldRows(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [2,2]")
		plan, err := r.tables.Plans.Plan(r.ctx, "t", flightrpc.Selection{})
		require.NoError(t, err)
		require.NoError(t, r.tables.Plans.Pin(r.ctx, plan))
		r.change("", "[1,1]")
		r.write(dayAndN, "[2,3]")
		var lines []string
		require.NoError(t, r.tables.Scans.Read(r.ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
			lines = append(lines, arrowtest.Lines(rows)...)
			return nil
		}))
		require.ElementsMatch(t, []string{"[1,1]", "[2,2]"}, lines)
	})
}

func TestRowsThatArriveDuringAStatementAreMovedOrCopied(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [2,2]")
		release := r.holdBack()
		r.startChanges(r.plannedChanges("", "[1,1]"))
		r.pass(time.Second)
		r.write(dayAndN, "[1,3] [2,4] [3,5]")
		r.interrupt()
		release()
		require.EqualValues(t, 2, r.done().Done)
		require.Equal(t, "[1,3] [2,2] [2,4] [3,5]", r.rows())
	})
}

func TestAllPartitionsAreCopiedOnceAfterAChangeOfColumns(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [1,2] [1,3] [2,4]")
		release := r.holdBack()
		r.startChanges(r.plannedChanges("", "[1,1]"))
		r.pass(time.Second)
		r.alter(protocol.Alteration{Add: columns("note string")})
		release()
		require.EqualValues(t, 4, r.done().Done)
		require.Equal(t, "[1,2,null] [1,3,null] [2,4,null]", r.rows())

		_, written := r.change("", "[1,2,null]")
		require.EqualValues(t, 2, written, "the table has followed the change, so it has two versions too")
		_, written = r.change("", "[1,3,null]")
		require.Zero(t, written)
		require.Equal(t, "[2,4,null]", r.rows())
	})
}

func TestAPartitionThatALakeMayHaveRowsOfIsCopied(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [2,2] [2,3] [3,4]")
		var evict sync.Once
		id := meta.BucketID{Table: r.table().ID, Partition: 1}
		r.hooks.set(func(h *hooks) {
			h.sealed = func() {
				evict.Do(func() {
					require.NoError(t, tablethost.RaiseExtent(r.ctx, r.node.Meta, id, tablethost.Extent{Evicted: 1}))
				})
			}
		})
		_, written := r.change("", "[1,1]")
		require.EqualValues(t, 2, written)
		require.Equal(t, "[2,2] [2,3] [3,4]", r.rows())
	})
}

func TestTheOldTableFollowsTrimsOfAMovedPartitionAndFailsWithoutIt(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [2,2] [2,3]")
		before := r.table()
		old, _ := r.change("", "[1,1]")
		trim := func(t *tablecatalog.Table) error {
			_, err := r.tables.Buckets.Trim(r.ctx, flightrpc.Trim{Bucket: r.bucketOf(t, "day=2"), Offset: 1})
			return err
		}
		require.ErrorContains(t, trim(before), "trim it there")
		require.Equal(t, "[2,2] [2,3]", r.rows())
		require.NoError(t, trim(r.table()))
		require.Equal(t, "[1,1] [2,3]", r.rowsOf(old))

		require.NoError(t, r.node.Catalog.DropPartition(r.ctx, r.table(), "day=2"))
		r.node.Pass(time.Minute)
		require.ErrorIs(t, r.readError(old), logtablet.ErrMovedAndDropped)
	})
}

// completeLake has all rows of every bucket.
type completeLake struct{}

func (completeLake) End(context.Context, meta.BucketID) (int64, error) { return math.MaxInt64, nil }

func (r *rig) addLake() {
	_, err := r.node.Catalog.Alter(r.ctx, r.table(), protocol.Alteration{Lake: new(true), LogRetentionMs: new(time.Minute.Milliseconds())}, nil)
	require.NoError(r.t, err)
	r.write(dayAndN, "[2,4]") // which opens the bucket
}

func (r *rig) rebuildWithShortKeep() (old string) {
	request := protocol.RebuildTable{Name: r.table().Name, Buckets: 2}
	request.KeepOldMs = minKeepOld.Milliseconds()
	_, err := r.service.Start(r.ctx, request)
	require.NoError(r.t, err)
	return r.done().OldTable
}

func TestAnOldTableOutlastsAnEarlierOneThatReadsItsStreams(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [2,2] [2,3]")
		earlier, _ := r.change("", "[1,1]")
		later := r.rebuildWithShortKeep()
		r.node.Pass(time.Hour)
		require.Equal(t, "[1,1] [2,2] [2,3]", r.rowsOf(earlier))

		r.node.Jump(defaultKeepOld)
		r.node.Pass(time.Hour)
		for _, name := range []string{earlier, later} {
			_, err := r.node.Catalog.Table(name)
			require.ErrorIs(t, err, tablecatalog.ErrNotFound)
		}
	})
}

func TestMovedRowsLeaveTheLogForALakeOnlyAfterTheOldTableHasExpired(t *testing.T) {
	run(t, dayAndN, byDay(), func(t *testing.T, r *rig) {
		r.node.Lake = completeLake{}
		r.node.Restart()
		r.connectTables()
		r.interrupt()
		r.write(dayAndN, "[1,1] [2,2] [2,3]")
		old, _ := r.change("", "[1,1]")
		r.addLake()
		r.node.Pass(time.Hour)
		require.Equal(t, "[1,1] [2,2] [2,3]", r.rowsOf(old))

		r.node.Jump(defaultKeepOld)
		r.node.Pass(time.Hour)
		moved, _ := r.table().PartitionOf("day=2")
		require.EqualValues(t, 3, r.node.Meta.View().LogStart(meta.BucketID{Table: r.table().ID, Partition: moved.ID}))
	})
}

func TestMovedRowsExpireAtTheirTimeInBothTables(t *testing.T) {
	options := byDay()
	options.RetentionMs = time.Hour.Milliseconds()
	run(t, dayAndN, options, func(t *testing.T, r *rig) {
		r.write(dayAndN, "[1,1] [2,2]")
		r.node.Pass(40 * time.Minute)
		r.write(dayAndN, "[2,3] [3,4] [3,5]")
		r.node.Pass(30 * time.Minute) // which leaves trimmed rows to be erased
		old, written := r.change("", "[3,4]")
		require.EqualValues(t, 1, written)
		r.node.Pass(20 * time.Minute)
		require.Equal(t, "[2,3] [3,5]", r.rows())
		require.Equal(t, "[2,3] [3,4] [3,5]", r.rowsOf(old))
		r.node.Pass(time.Hour)
		require.Empty(t, r.rows()+r.rowsOf(old))
		require.Zero(t, r.node.Meta.View().StreamCount())
	})
}
