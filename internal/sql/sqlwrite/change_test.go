package sqlwrite

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/base/budget"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var (
	oneBucket   = protocol.Options{PrimaryKey: []string{"id"}}
	fourBuckets = protocol.Options{PrimaryKey: []string{"id"}, Buckets: 4}
)

// createNoted makes a table with the rows 1 to 6.
func (r *rig) createNoted(options protocol.Options) *tablecatalog.Table {
	t, err := r.node.Catalog.Create(r.ctx, "t", arrowtest.Schema("id int64, n int64, note string"), options)
	require.NoError(r.t, err)
	r.expect("insert into t (id, n) values (1, 0), (2, 0), (3, 0), (4, 0), (5, 0), (6, 0)", ok)
	return t
}

// writeNote upserts one column, as a Flight client can.
func (r *rig) writeNote(ctx context.Context, id int, note string) error {
	rows := arrowtest.Rows(r.t, arrowtest.Schema("id int64, note string"), fmt.Sprintf("[%d,%q]", id, note))
	put := flightrpc.Put{Op: flightrpc.OpAppendTable, Path: []string{"t"}}
	w, err := r.service.o.Tables.Writes.OpenWriter(ctx, put, rows.Schema(), tableservice.WriterOptions{})
	if err != nil {
		return err
	}
	err = w.Write(ctx, tableservice.Input{Rows: rows})
	w.EndOfInput()
	return cmp.Or(w.Close(), err)
}

const updateAll = "update t set n = 9 where id in (1, 2, 3, 4, 5, 6)"

func isLocking(l tablecatalog.Load) bool { return l.Locked != 0 && !l.IsCommitted() }

func TestStatementsByKeyChangeRowsAsInPostgreSQL(t *testing.T) {
	for _, options := range []protocol.Options{oneBucket, fourBuckets, keyed} {
		withTables(t, func(t *testing.T, r *rig) {
			r.createNoted(options)
			r.expect(
				"insert into t (id) values (7), (8), (1)", uniqueViolation,
				"insert into t (id) values (7), (8), (7)", uniqueViolation,
				"insert into t (id, n) values (7, 1), (7, 2) on conflict (id) do update set n = excluded.n", cardinalityViolation,
			)
			for _, step := range []struct {
				statement string
				rows      int64
			}{
				{"update t set note = 'a', n = 1 where t.id = 1", 1},
				{"update t set note = 'b' where id in (2, 2, 3, 99)", 2},
				{"delete from t where id in (3, 4, 5, 6, 99)", 4},
				{"insert into t (id, n) values (1, 5), (7, 5), (7, 6) on conflict do nothing", 1},
				{"insert into t values (2, 8, 'c'), (3, 8, 'c') on conflict (id) do update set n = excluded.n", 2},
			} {
				rows, err := r.service.Run(r.ctx, Parse(step.statement, true), r.session)
				require.NoError(t, err, step.statement)
				require.Equal(t, step.rows, rows, step.statement)
			}
			require.Equal(t, []string{`[1,1,"a"]`, `[2,8,"b"]`, `[3,8,"c"]`, `[7,5,null]`}, r.rows("t"))
			r.runJobs()
			r.pass(2 * spareTime)
			r.requireNoLoad()
		})
	}
}

func TestAStatementThatDoesNotNameTheWholeKeyIsLeftToAWorker(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(oneBucket)
		for _, statement := range []string{"delete from t where n = 0", "update t set id = 2 where id = 1", "delete from t where id = null"} {
			_, err := r.service.Run(r.ctx, Parse(statement, true), r.session)
			require.ErrorAs(t, err, new(*DeclinedError), statement)
		}
		require.Nil(t, Parse("delete from t where other.id = 1", true))
		require.Len(t, r.rows("t"), 6)
	})
}

func TestAWriteBetweenTheReadAndTheCommitOfAStatementIsNotLost(t *testing.T) {
	for _, options := range []protocol.Options{oneBucket, fourBuckets} {
		withTables(t, func(t *testing.T, r *rig) {
			r.createNoted(options)
			var once sync.Once
			p := r.newProcess(func() (err error) { // its first step follows its lookups
				once.Do(func() { err = r.writeNote(r.ctx, 1, "kept") })
				return err
			})
			require.NoError(t, <-p.start(r, updateAll))
			require.Equal(t, `[1,9,"kept"]`, r.rows("t")[0])
			r.requireNoLoad()
		})
	}
}

func TestAKeyThatAnotherClientInsertsMeanwhileFailsTheWholeInsert(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		_, finish := r.holdAt("insert into t (id) values (7), (8), (9), (10)", isStaging)
		require.NoError(t, r.writeNote(r.ctx, 8, "first"))
		require.Equal(t, uniqueViolation, codeOf(finish()))
		require.Equal(t, []string{`[8,null,"first"]`}, r.rows("t")[6:])
		r.requireNoLoad()
	})
}

func TestOtherWritersWaitForTheLockOfAStatement(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		_, finish := r.holdAt(updateAll, tablecatalog.Load.IsCommitted)
		written := make(chan error, 1)
		go func() { written <- r.writeNote(r.ctx, 1, "kept") }()
		r.pass(time.Second)
		require.Empty(t, written)
		require.NoError(t, finish())
		require.NoError(t, <-written)
		require.Equal(t, `[1,9,"kept"]`, r.rows("t")[0])
	})
}

func TestTheLockOfALostStatementIsFreedAndItCanNoLongerCommit(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		_, finish := r.holdAt(updateAll, isLocking)
		r.takeOver(r.ctx)
		require.NoError(t, r.writeNote(r.ctx, 1, "kept"))
		err := finish()
		require.Error(t, err)
		require.False(t, MayHaveChanged(err))
		require.Equal(t, `[1,0,"kept"]`, r.rows("t")[0])
		r.requireNoLoad()
	})
}

// pinned returns a function that reads the values of n in a plan from before its call.
func (r *rig) pinned() (read func() []string) {
	tables := r.service.o.Tables
	plan, err := tables.Plans.Plan(r.ctx, "t", flightrpc.Selection{Columns: []string{"n"}})
	require.NoError(r.t, err)
	require.NoError(r.t, tables.Plans.Pin(r.ctx, plan))
	return func() (lines []string) {
		require.NoError(r.t, tables.Scans.Read(r.ctx, plan, func(rows arrow.RecordBatch, _ protocol.Batch) error {
			lines = append(lines, arrowtest.Lines(rows)...)
			return nil
		}))
		return lines
	}
}

func TestAReadHasNoRowOfAStatementThatCommitsAfterItHasBegun(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		read := r.pinned()
		r.expect(updateAll, ok)
		require.Equal(t, slices.Repeat([]string{"[0]"}, 6), read())
		require.Equal(t, slices.Repeat([]string{"[9]"}, 6), r.pinned()())
	})
}

func TestAStatementByKeyWaitsForALoadThatGivesItsKeysTheirRows(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		_, finish := r.holdAt("insert into t (id) values (7), (8), (9), (10)", tablecatalog.Load.IsCommitted)
		deleted := make(chan int64, 1)
		go func() {
			rows, _ := r.service.Run(r.ctx, Parse("delete from t where id in (7, 8, 9, 10)", true), r.session) // the count shows a failure
			deleted <- rows
		}()
		r.pass(time.Second)
		require.NoError(t, finish())
		require.EqualValues(t, 4, <-deleted)
	})
}

func TestAReadWaitsForAStatementThatCommitsBetweenItsPlanAndItsPin(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(partitioned)
		tables := r.service.o.Tables
		plan, err := tables.Plans.Plan(r.ctx, "t", flightrpc.Selection{})
		require.NoError(t, err)
		_, finish := r.holdAt(threeRows, tablecatalog.Load.IsCommitted)
		pinned := make(chan error, 1)
		go func() { pinned <- tables.Plans.Pin(r.ctx, plan) }()
		r.pass(time.Second)
		require.Empty(t, pinned)
		require.NoError(t, finish())
		require.NoError(t, <-pinned)
		require.EqualValues(t, 3, plan.Rows)
	})
}

func TestABatchAppliesItsParametersInOrderAndCountsEach(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		sets := func(pairs ...string) (sets [][]pgtypes.Value) {
			for pair := range slices.Chunk(pairs, 2) {
				sets = append(sets, []pgtypes.Value{{Text: pair[0]}, {Text: pair[1]}})
			}
			return sets
		}
		upsert := Parse("insert into t (id, n) values ($1, $2) on conflict (id) do update set n = excluded.n", true)
		counts, err := r.service.RunBatch(r.ctx, upsert, r.session, sets("7", "1", "1", "2", "7", "3"))
		require.NoError(t, err)
		require.Equal(t, []int64{1, 1, 1}, counts)
		counts, err = r.service.RunBatch(r.ctx, Parse("update t set note = $2 where id = $1", true), r.session, sets("7", "a", "8", "b"))
		require.NoError(t, err)
		require.Equal(t, []int64{1, 0}, counts)
		_, err = r.service.RunBatch(r.ctx, Parse("insert into t (id, n) values ($1, $2)", true), r.session, sets("8", "1", "2", "1"))
		require.Equal(t, uniqueViolation, codeOf(err))
		require.Equal(t, []string{`[7,3,"a"]`}, r.rows("t")[6:])
	})
}

func TestStatementsByKeyGiveTheSameResultsInSlices(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table t (id bigint primary key, n bigint, note text)", ok)
		const keys, noteBytes = 24, 300 << 10 // several batches of given rows, and several slices of stored ones
		run := func(statement string, sets [][]pgtypes.Value) []int64 {
			counts, err := r.service.RunBatch(r.ctx, Parse(statement, true), r.session, sets)
			require.NoError(t, err, statement)
			return counts
		}
		note := func(number int) string { return strings.Repeat(string(rune('A'+number%26)), noteBytes) }
		var upserts, updates [][]pgtypes.Value
		for number := range 2 * keys {
			id, n := pgtypes.Value{Text: fmt.Sprint(number % keys)}, pgtypes.Value{Text: fmt.Sprint(number)}
			upserts = append(upserts, []pgtypes.Value{id, n, {Text: note(number)}})
			updates = append(updates, []pgtypes.Value{id, {Text: fmt.Sprint(-number)}})
		}
		requireRows := func(n func(id int) int) {
			var want []string
			for id := range keys {
				want = append(want, fmt.Sprintf("[%d,%d,%q]", id, n(id), note(id)))
			}
			slices.Sort(want)
			require.True(t, slices.Equal(want, r.rows("t")))
		}
		ones := slices.Repeat([]int64{1}, 2*keys)
		require.Equal(t, ones, run("insert into t values ($1, $2, $3) on conflict (id) do update set n = excluded.n", upserts))
		requireRows(func(id int) int { return id + keys })
		require.Equal(t, make([]int64, 2*keys), run("insert into t values ($1, $2, $3) on conflict do nothing", upserts))

		large := budget.New(1)
		require.NoError(t, large.Acquire(r.ctx, 1))
		r.service.o.Memory = Memory{Rows: budget.New(statementBytes), LargeRows: large} // so no slice may be large
		require.Equal(t, ones, run("update t set n = $2 where id = $1", updates))
		requireRows(func(id int) int { return -id - keys })
		require.Equal(t, slices.Concat(ones[:keys], make([]int64, keys)), run("delete from t where id = $1", updates))
		require.Empty(t, r.rows("t"))
	})
}

func TestAStatementByKeyChangesARowThatIsLargerThanASlice(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(oneBucket)
		require.NoError(t, r.writeNote(r.ctx, 3, strings.Repeat("x", largeRowsBytes+1)))
		r.expect(updateAll, ok)
		require.Equal(t, 6, strings.Count(strings.Join(r.rows("t"), ""), ",9,"))
	})
}
