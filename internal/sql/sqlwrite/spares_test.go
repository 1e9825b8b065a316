package sqlwrite

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/metatest"
	"github.com/tidemark-io/tidemark/internal/meta/storecatalog"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/testing/orders"
	"github.com/tidemark-io/tidemark/objstore/mem"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func threeRowsWith(n int) string {
	return fmt.Sprintf("insert into t values (1, %d), (2, %[1]d), (3, %[1]d)", n)
}

func TestSmallStatementsInARowShareAStagedTableThatThenGoes(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(summed)
		r.runJobs()
		r.expect(threeRowsWith(1), ok)
		r.requireNoLoad()
		r.expect(threeRowsWith(10), ok)
		var created, saves int
		r.node.Meta.AfterPropose(func(_ context.Context, before *meta.State, commands []meta.Command) error {
			if change, ofTables := commands[0].(meta.ChangeTables); ofTables {
				created += len(change.Create)
				if storecatalog.MustSave(before, commands) {
					saves++
				}
			}
			return nil
		})
		r.expect(threeRowsWith(100), ok)
		r.expect(threeRowsWith(1000), ok)
		require.Zero(t, created)
		require.Equal(t, 2, saves, "only the commits")
		require.Equal(t, []string{"[1,1111]", "[2,1111]", "[3,1111]"}, r.rows("t"))
		r.pass(2 * spareTime)
		r.requireNoLoad()
		require.Empty(t, r.service.spares.byKey)
		require.Empty(t, r.service.statements.byName)
	})
}

func TestAStagedTableServesABoundedNumberOfStatements(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		target := r.create(summed)
		r.expect(threeRows, ok)
		r.expect(threeRows, ok)
		for key, all := range r.service.spares.byKey {
			require.Equal(t, target.ID, key.target)
			all[0].bytes = maxSpareBytes - 1
		}
		r.expect(threeRows, ok)
		r.requireNoLoad()
	})
}

func TestAStatementDoesWithoutASpareTableThatWasDropped(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(summed)
		r.expect(threeRowsWith(1), ok)
		r.expect(threeRowsWith(10), ok)
		require.NoError(t, r.node.Catalog.DropLoad(r.ctx, tablecatalog.Loads(r.node.Meta.View())[0]))
		r.expect(threeRowsWith(100), ok)
		require.Equal(t, []string{"[1,111]", "[2,111]", "[3,111]"}, r.rows("t"))
		r.pass(time.Minute)
	})
}

func TestAPurgeWaitsForAStatementWhoseStagedTableHasEarlierRows(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(summed)
		resume := make(chan struct{})
		p := r.newProcess(func() error {
			if slices.ContainsFunc(tablecatalog.Loads(r.node.Meta.View()), func(l tablecatalog.Load) bool { return l.First > 0 }) {
				<-resume
			}
			return nil
		})
		require.NoError(t, <-p.start(r, threeRows))
		require.NoError(t, <-p.start(r, threeRows))
		third := p.start(r, threeRows)
		r.pass(time.Millisecond)
		shared := tablecatalog.Loads(r.node.Meta.View())[0]
		require.True(t, shared.IsAppending())

		ctx, cancel := context.WithCancel(r.ctx)
		var purging sync.WaitGroup
		purging.Go(func() {
			_, _ = r.service.o.Tables.Purges.PurgeTable(ctx, protocol.Named{Name: "t"})
		})
		r.pass(time.Millisecond)
		close(resume)
		require.NoError(t, <-third)
		r.pass(time.Millisecond)
		r.requireNoLoad()
		cancel()
		purging.Wait()
	})
}

func TestEveryOrderOfTwoLoadsThatShareATableAndTheirTakeover(t *testing.T) {
	orders.Explore(t, orders.DefaultBound(), func(w *orders.World) {
		metadata := metatest.NewMemory("test")
		var leader, first, second *rig
		insert := func(ctx context.Context, n int) error {
			_, err := first.service.Run(ctx, Parse(threeRowsWith(n), true), first.session)
			return err
		}
		w.Prepare("the table is created", func(context.Context) {
			n := hosttest.StartOn(w.T, meta.NewestLevel, metadata.Join(), w.Store("A", mem.New()))
			leader = newRig(w.T, n, n.Meta, n.Catalog)
			leader.create(protocol.Options{Buckets: 2, BucketKey: []string{"id"}})
			first = leader.connect(w.OpenLog("A", metadata))
			second = leader.connect(w.OpenLog("B", metadata))
		})
		var answers [3]error
		w.Step("A", "inserts into two buckets three times", func(ctx context.Context) {
			for n := range answers {
				answers[n] = insert(ctx, n)
			}
		})
		w.Step("B", "takes the loads over", second.takeOver)
		w.Settle()
		var stored []string
		w.Prepare("what is left is taken over, and the table is read", func(ctx context.Context) {
			leader.takeOver(ctx)
			stored = leader.rows("t")
		})
		for n, answer := range answers {
			count := len(slices.DeleteFunc(slices.Clone(stored), func(row string) bool { return row[3] != byte('0'+n) }))
			isWhole := count == len(allThree)
			if (!isWhole && (count > 0 || answer == nil)) || (isWhole && answer != nil && !MayHaveChanged(answer)) {
				w.Failf("the table has %v after the answers %v", stored, answers)
			}
		}
		if len(leader.tables()) > 1 {
			w.Failf("the tables are %v", leader.tables())
		}
	})
}

// A recovery can keep a later write and lose the end of a load, unless that has changed the tables.
func TestALoadThatARecoveryRepeatsBringsBackNoDeletedRow(t *testing.T) {
	first := protocol.Options{PrimaryKey: []string{"id"}, PartitionBy: []string{"id"}, Merge: protocol.MergeFirst}
	versioned := protocol.Options{PrimaryKey: []string{"id"}, PartitionBy: []string{"id"}, VersionColumn: "n"}
	for rule, options := range map[string]protocol.Options{"sum": summed, "first": first, "version": versioned} {
		t.Run(rule, func(t *testing.T) {
			withTables(t, func(t *testing.T, r *rig) {
				r.create(options)
				r.expect(threeRowsWith(2), ok)
				var saved *meta.State
				r.node.Meta.AfterPropose(func(_ context.Context, before *meta.State, commands []meta.Command) error {
					if storecatalog.MustSave(before, commands) {
						saved = r.node.Meta.View()
					}
					return nil
				})
				r.expect(threeRowsWith(1), ok, "delete from t where id = 1", ok)
				want := r.rows("t")
				if view := r.node.Meta.View(); view.SameTables(saved) {
					committed := tablecatalog.Loads(saved)[0]
					committed.Version = tablecatalog.Loads(view)[0].Version
					require.NoError(t, r.service.putLoad(r.ctx, committed))
				}
				r.runJobs()
				r.pass(time.Minute)
				r.requireNoLoad()
				require.Equal(t, want, r.rows("t"))
			})
		})
	}
}
