package sqlwrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// A and B each have their own view of the metadata. They share the buckets, whose requests to the store count as those of A.
func TestEveryOrderOfALoadAndItsTakeover(t *testing.T) {
	bound := orders.DefaultBound()
	bound.Faults = max(bound.Faults, 1)
	orders.Explore(t, bound, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first, second *rig
		w.Prepare("the table is created", func(context.Context) {
			n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("A", mem.New()))
			leader = newRig(w.T, n, n.Meta, n.Catalog)
			leader.create(protocol.Options{Buckets: 2, BucketKey: []string{"id"}})
			first = leader.connect(w.OpenLog("A", metadata))
			second = leader.connect(w.OpenLog("B", metadata))
		})
		var answer error
		w.Step("A", "inserts into two buckets", func(ctx context.Context) {
			_, answer = first.service.Run(ctx, Parse(threeRows, true), first.session)
		})
		w.Step("B", "takes the load over", second.takeOver)
		w.Settle()
		var stored []string
		w.Prepare("what is left is taken over, and the table is read", func(ctx context.Context) {
			leader.takeOver(ctx)
			stored = leader.rows("t")
		})
		switch hasAll := slices.Equal(stored, allThree); {
		case len(leader.tables()) > 1:
			w.Failf("the tables are %v", leader.tables())
		case !hasAll && len(stored) > 0, !hasAll && answer == nil, hasAll && answer != nil && !MayHaveChanged(answer):
			w.Failf("the table has %v after the answer %v", stored, answer)
		case answer != nil && !w.HasSchedule():
			w.Failf("without a fault: %v", answer)
		}
	})
}

// A client that has lost the node of its INSERT repeats that if it does not find the rows.
func TestEveryOrderOfALoadAndAReadAfterItsNodeIsLost(t *testing.T) {
	t.Run("planned", func(t *testing.T) {
		exploreReadOfLostLoad(t, func(ctx context.Context, tables *tableservice.Service) (int64, error) {
			counted, err := tables.Plans.Count(ctx, "t", flightrpc.Selection{})
			return counted.Rows, err
		})
	})
	t.Run("own tickets", func(t *testing.T) { exploreReadOfLostLoad(t, countDescribedRows) })
}

// countDescribedRows asks each bucket of a description, as package tableclient does.
func countDescribedRows(ctx context.Context, tables *tableservice.Service) (rows int64, _ error) {
	described, err := tables.Catalog.DescribeToRead(ctx, flightrpc.DescribeTable{Name: "t"})
	if err != nil {
		return 0, err
	}
	if refusal := described.ReadWarnings.Refusal(); refusal != "" {
		return 0, errors.New(refusal)
	}
	for _, p := range described.Buckets {
		state, err := tables.Buckets.BucketState(ctx, p.Bucket)
		if err != nil {
			return 0, err
		}
		rows += state.HighWatermark
	}
	return rows, nil
}

// A is a process of another node than the buckets' leader, which serves the read.
func exploreReadOfLostLoad(t *testing.T, count func(context.Context, *tableservice.Service) (int64, error)) {
	const node = hosttest.NodeID + 1
	orders.Explore(t, orders.Bound{Faults: 1}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New())
		leader := newRig(w.T, n, n.Meta, n.Catalog)
		leader.create(partitioned)
		registered, err := n.Meta.Do(leader.ctx, meta.RegisterNode{Node: node, ExpectedEpoch: -1})
		require.NoError(w.T, err)
		o := leader.connect(w.OpenLog("A", metadata)).service.o
		o.NodeID, o.Names = node, nil
		o.NodeEpoch = func() int64 { return int64(registered.ID) }
		o.Announce = func() {} // the reader catches up
		reader := leader.withLostPeers()

		w.Step("A", "inserts into three partitions", func(ctx context.Context) {
			_, _ = New(o).Run(ctx, Parse(threeRows, true), leader.session) // the client gets no answer
		})
		var shown int64
		var refusal error
		w.StepWithoutFaults("C", "loses A, and reads", func(ctx context.Context) {
			require.NoError(w.T, errors.Join(o.Meta.Close(), n.Meta.CatchUp(ctx)))
			shown, refusal = count(ctx, reader)
		})
		w.StepWithoutFaults("B", "takes the load over", func(ctx context.Context) {
			require.NoError(w.T, n.Meta.CatchUp(ctx))
			leader.takeOver(ctx)
		})
		w.Settle()
		require.NoError(w.T, n.Meta.CatchUp(leader.ctx))
		leader.takeOver(leader.ctx)
		switch stored := leader.rows("t"); {
		case refusal != nil:
			w.Failf("the read has failed: %v", refusal)
		case shown != int64(len(stored)):
			w.Failf("the read has shown %d rows, and now the table has %v", shown, stored)
		case shown == 0 && !w.HasSchedule():
			w.Failf("without a fault, the table has no rows")
		}
	})
}

// The client writes through the buckets' leader, whose view of the metadata decides whether it waits.
func TestEveryOrderOfAnUpdateAClientsWriteAndATakeover(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first, second *rig
		w.Prepare("the table is filled", func(context.Context) {
			n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("A", mem.New()))
			leader = newRig(w.T, n, n.Meta, n.Catalog)
			leader.createNoted(protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2})
			first = leader.connect(w.OpenLog("A", metadata))
			second = leader.connect(w.OpenLog("B", metadata))
		})
		var answer, written error
		w.Step("A", "updates rows of two buckets", func(ctx context.Context) {
			_, answer = first.service.Run(ctx, Parse(updateAll, true), first.session)
		})
		w.Step("C", "writes another column of one", func(ctx context.Context) { written = leader.writeNote(ctx, 1, "kept") })
		w.Step("B", "takes the load over", second.takeOver)
		w.Settle()
		var stored string
		w.Prepare("what is left is taken over, and the table is read", func(ctx context.Context) {
			leader.takeOver(ctx)
			stored = strings.Join(leader.rows("t"), " ")
		})
		switch updated := strings.Count(stored, ",9,"); {
		case written == nil && !strings.Contains(stored, "kept"):
			w.Failf("the client's write is lost: %s", stored)
		case updated%6 != 0, updated == 0 && answer == nil, updated == 6 && answer != nil && !MayHaveChanged(answer):
			w.Failf("the table has %s after the answer %v", stored, answer)
		case tablecatalog.LockHolder(leader.node.Meta.View(), leader.table().ID) != "":
			w.Failf("the table is still locked")
		case cmp.Or(answer, written) != nil && !w.HasSchedule():
			w.Failf("without a fault: %v, %v", answer, written)
		}
	})
}

// The client's write comes between the statements of a transaction, or at any step of its commit.
func TestEveryOrderOfATransactionAClientsWriteAndATakeover(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first, second *rig
		w.Prepare("the table is filled", func(context.Context) {
			n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("A", mem.New()))
			leader = newRig(w.T, n, n.Meta, n.Catalog)
			leader.createNoted(protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2})
			first = leader.connect(w.OpenLog("A", metadata))
			second = leader.connect(w.OpenLog("B", metadata))
		})
		var answer, written error
		w.Step("A", "updates rows of two buckets in two statements, and commits", func(ctx context.Context) {
			within, tx := first.begin(ctx, Isolation{})
			defer tx.Rollback()
			for _, keys := range []string{"1, 2, 3", "4, 5, 6"} {
				_, answer = first.service.Run(ctx, Parse("update t set n = 9 where id in ("+keys+")", true), within.session)
				if answer != nil {
					return
				}
				_ = w.Call(ctx, orders.Request{Process: "A", Operation: "idle", Kinds: []orders.Kind{orders.Delay}}) // a delay does not fail
			}
			answer = tx.Commit()
		})
		w.Step("C", "writes another column of one", func(ctx context.Context) { written = leader.writeNote(ctx, 1, "kept") })
		w.Step("B", "takes the load over", second.takeOver)
		w.Settle()
		var stored string
		w.Prepare("what is left is taken over, and the table is read", func(ctx context.Context) {
			leader.takeOver(ctx)
			stored = strings.Join(leader.rows("t"), " ")
		})
		switch updated := strings.Count(stored, ",9,"); {
		case written == nil && !strings.Contains(stored, "kept"):
			w.Failf("the client's write is lost: %s", stored)
		case updated%6 != 0, updated == 0 && answer == nil, updated == 6 && answer != nil && !MayHaveChanged(answer):
			w.Failf("the table has %s after the answer %v", stored, answer)
		case leader.isLocked():
			w.Failf("the table is still locked")
		case cmp.Or(answer, written) != nil && !w.HasSchedule():
			w.Failf("without a fault: %v, %v", answer, written)
		}
	})
}

// The load's rows lack a column that a new row needs, so they can only be merged into stored ones.
func TestEveryOrderOfALoadOfPartialRowsAndADelete(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first *rig
		w.Prepare("the table is filled", func(ctx context.Context) {
			n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("A", mem.New()))
			leader = newRig(w.T, n, n.Meta, n.Catalog)
			fields := arrowtest.Schema("id int64, n int64, note string").Fields()
			fields[2].Nullable = false
			options := protocol.Options{PrimaryKey: []string{"id"}, Buckets: 2, Aggregates: map[string]string{"n": "sum"}}
			_, err := n.Catalog.Create(ctx, "t", arrow.NewSchema(fields, nil), options)
			require.NoError(w.T, err)
			leader.expect("insert into t values (1, 0, ''), (2, 0, ''), (3, 0, ''), (4, 0, ''), (5, 0, ''), (6, 0, '')", ok)
			first = leader.connect(w.OpenLog("A", metadata))
		})
		var answer error
		w.Step("A", "adds to rows of two buckets", func(ctx context.Context) {
			const statement = "insert into t (id, n) values (1, 9), (2, 9), (3, 9), (4, 9), (5, 9), (6, 9)"
			_, answer = first.service.Run(ctx, Parse(statement, true), first.session)
		})
		w.Step("C", "deletes one", func(ctx context.Context) {
			_, _ = leader.service.Run(ctx, Parse("delete from t where id = 1", true), leader.session) // the load must be whole either way
		})
		w.Settle()
		w.Prepare("what is left is taken over", leader.takeOver)
		if stopped := leader.service.stoppedLoads(leader.table()); len(stopped) > 0 {
			w.Failf("the load has stopped, with the answer %v", answer)
			return
		}
		var stored []string
		w.Prepare("the table is read", func(context.Context) { stored = leader.rows("t") })
		switch updated := strings.Count(strings.Join(stored, " "), ",9,"); {
		case updated != 0 && updated != len(stored), updated == 0 && answer == nil, updated > 0 && answer != nil && !MayHaveChanged(answer):
			w.Failf("the table has %s after the answer %v", stored, answer)
		case answer != nil && !w.HasSchedule():
			w.Failf("without a fault: %v", answer)
		}
	})
}

// B replaces the table with an empty one, in the steps of a rebuild.
func TestEveryOrderOfALoadAndASwapWhoseOldTableIsDropped(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New())
		leader := newRig(w.T, n, n.Meta, n.Catalog)
		options := protocol.Options{Buckets: 2, BucketKey: []string{"id"}}
		old := leader.create(options)
		next, err := n.Catalog.Create(leader.ctx, "next", old.Newest().Schema, options)
		require.NoError(w.T, err)
		writer := leader.connect(w.OpenLog("A", metadata))
		var answer error
		var stored []string
		w.Step("A", "inserts into two buckets", func(ctx context.Context) {
			_, answer = writer.service.Run(ctx, Parse(threeRows, true), writer.session)
		})
		w.Step("B", "pauses the table", func(context.Context) { leader.setPhase(tablecatalog.Draining) })
		w.Step("B", "waits for a committed load, and swaps", func(ctx context.Context) {
			require.NoError(w.T, leader.service.o.Tables.Writes.DrainWrites(ctx, old.ID))
			stored = leader.rows("t")
			leader.replace(leader.table(), next, nil)
		})
		w.Step("B", "drops the old table", func(ctx context.Context) {
			retired, err := n.Catalog.ByID(old.ID)
			require.NoError(w.T, err)
			require.NoError(w.T, n.Catalog.Drop(ctx, retired))
		})
		w.Settle()
		leader.takeOver(leader.ctx)
		stored = append(stored, leader.rows("t")...)
		switch hasAll := slices.Equal(stored, allThree); {
		case isMissing(answer), !hasAll && len(stored) > 0, !hasAll && answer == nil, hasAll && answer != nil && !MayHaveChanged(answer):
			w.Failf("both tables got %v, with the answer %v", stored, answer)
		}
	})
}

// A and B are processes of another node than the buckets' leader.
func TestEveryOrderOfAStartThatDropsTemporaryTablesAndASuccessor(t *testing.T) {
	const node = hosttest.NodeID + 1
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New())
		leader := newRig(w.T, n, n.Meta, n.Catalog)
		start := func(log *meta.Log, incarnation byte) (_ *Service, database string) {
			registered, err := n.Meta.Do(leader.ctx, meta.RegisterNode{Node: node, ExpectedEpoch: -1, Incarnation: [16]byte{incarnation}})
			require.NoError(w.T, err)
			o := leader.connect(log).service.o
			o.NodeID, o.Names = node, nil
			o.NodeEpoch = func() int64 { return int64(registered.ID) }
			s := New(o)
			tables, err := s.OpenTemporary(nil)
			require.NoError(w.T, err)
			require.NoError(w.T, n.Catalog.CreateDatabase(leader.ctx, tables.Database))
			return s, tables.Database
		}
		tidy := func(ctx context.Context, s *Service) error {
			require.NoError(w.T, s.o.Meta.CatchUp(ctx))
			return s.DropAbandoned(ctx, s.o.Meta.View())
		}
		start(w.OpenLog("ended", metadata), 1)
		first, _ := start(w.OpenLog("A", metadata), 2)
		w.Step("A", "drops the tables of an ended process", func(ctx context.Context) {
			_ = w.Call(ctx, orders.Request{Process: "A", Operation: "start", Kinds: []orders.Kind{orders.Delay}}) // a delay does not fail
			_ = tidy(ctx, first)                                                                                  // a later call repeats it
		})
		var second *Service
		var open string
		w.Step("B", "replaces A, and opens a session", func(context.Context) { second, open = start(w.OpenLog("B", metadata), 3) })
		w.Step("A", "looks again", func(ctx context.Context) { _ = tidy(ctx, first) })
		w.Settle()
		w.Prepare("B drops the tables of both", func(ctx context.Context) { require.NoError(w.T, tidy(ctx, second)) })
		if left := n.Catalog.DatabasesWithPrefix(n.Meta.View(), auth.TemporaryPrefix); !slices.Equal(left, []string{open}) {
			w.Failf("the temporary databases are %v, and B's is %s", left, open)
		}
	})
}

// A rebuild swaps only for a lock whose node is live.
func TestEveryOrderOfAStatementsLockAndASuccessor(t *testing.T) {
	exploreBesideASuccessor(t, "locks the table", func(_ *orders.World, l *load) { _ = l.lock() })
}

// A reader finishes a committed load only if its node is not live.
func TestEveryOrderOfALoadsCommitAndASuccessor(t *testing.T) {
	exploreBesideASuccessor(t, "commits a load", func(w *orders.World, l *load) {
		record, err := l.record()
		require.NoError(w.T, err)
		l.staged, err = l.service.o.Catalog.BeginLoad(l.ctx, record, l.target.ID, l.target.Newest().Schema)
		if err != nil {
			return
		}
		l.precheck = l.service.o.Tables.NewPrecheck(l.target)
		change, err := l.prepareCommit(1)
		require.NoError(w.T, err)
		_ = l.service.commit(l.ctx, change)
	})
}

// A is a process of another node than the buckets' leader. Only what its step stores matters, so the step may fail.
func exploreBesideASuccessor(t *testing.T, step string, do func(*orders.World, *load)) {
	const node = hosttest.NodeID + 1
	orders.Explore(t, orders.Bound{Faults: 1}, func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), mem.New())
		leader := newRig(w.T, n, n.Meta, n.Catalog)
		table := leader.create(protocol.Options{})
		start := func(incarnation byte) (epoch int64) {
			registered, err := n.Meta.Do(leader.ctx, meta.RegisterNode{Node: node, ExpectedEpoch: -1, Incarnation: [16]byte{incarnation}})
			require.NoError(w.T, err)
			return int64(registered.ID)
		}
		epoch := start(1)
		o := leader.connect(w.OpenLog("A", metadata)).service.o
		o.NodeID, o.Names = node, nil
		o.NodeEpoch = func() int64 { return epoch }
		w.Step("A", step, func(ctx context.Context) {
			_ = w.Call(ctx, orders.Request{Process: "A", Operation: "statement", Kinds: []orders.Kind{orders.Delay}}) // a delay does not fail
			require.NoError(w.T, o.Meta.CatchUp(ctx))
			do(w, New(o).newLoad(ctx, table))
		})
		w.Step("B", "replaces A", func(context.Context) { start(2) })
		w.Settle()
		require.NoError(w.T, n.Meta.CatchUp(leader.ctx))
		for _, l := range tablecatalog.Loads(n.Meta.View()) {
			if l.HasLiveNode(n.Meta.View()) {
				w.Failf("the load of A counts as that of its successor")
			}
		}
	})
}

func (r *rig) table() *tablecatalog.Table {
	t, err := r.node.Catalog.Table("t")
	require.NoError(r.t, err)
	return t
}

// connect returns another process that writes to the rig's buckets. Their leader first applies its commands, as it does for a peer.
func (r *rig) connect(log *meta.Log) *rig {
	log.AfterPropose(func(ctx context.Context, _ *meta.State, _ []meta.Command) error { return r.node.Meta.CatchUp(ctx) })
	return newRig(r.t, r.node, log, tablecatalog.New(log, tablecatalog.Options{}))
}

// takeOver runs the job of each load once.
func (r *rig) takeOver(ctx context.Context) {
	for _, l := range tablecatalog.Loads(r.service.o.Meta.View()) {
		_ = loadJob{service: r.service, name: l.Staged}.Run(ctx) // the scene checks that no load is left
	}
}

func TestEveryOrderOfTwoSerializableTransactionsThatWriteWhatTheOtherHasRead(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader *rig
		var clients [2]*rig
		names := []string{"A", "B"}
		w.Prepare("the table is filled", func(context.Context) {
			n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("A", mem.New()))
			leader = newRig(w.T, n, n.Meta, n.Catalog)
			leader.createNoted(oneBucket)
			for i, name := range names {
				within, _ := leader.connect(w.OpenLog(name, metadata)).beginAtSnapshot(true)
				within.expect(fmt.Sprintf("delete from t where id = %d", 8-i), ok, fmt.Sprintf("insert into t (id, n) values (%d, 9)", 7+i), ok)
				clients[i] = within
			}
		})
		for i, name := range names {
			w.Step(name, "commits", func(context.Context) { _ = clients[i].session.Transaction.Commit() }) // either may fail
		}
		w.Settle()
		var stored string
		w.Prepare("what is left is taken over, and the table is read", func(ctx context.Context) {
			leader.takeOver(ctx)
			stored = strings.Join(leader.rows("t"), " ")
		})
		if strings.Count(stored, ",9,") > 1 {
			w.Failf("each has missed the other's row: %s", stored)
		}
	})
}
