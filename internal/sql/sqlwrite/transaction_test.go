package sqlwrite

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// begin returns a rig whose statements belong to a new transaction.
func (r *rig) begin(ctx context.Context, snapshot SnapshotFunc) (*rig, *Transaction) {
	within := *r
	within.session.Transaction = r.service.Begin(ctx, snapshot)
	r.t.Cleanup(within.session.Transaction.Rollback)
	return &within, within.session.Transaction
}

func (r *rig) copyIn(lines string) error {
	request := Copy{Into: tokensOf("t"), Format: sqlrows.Format{Delimiter: '\t', Null: `\N`}, Begin: func(int) io.Reader { return strings.NewReader(lines) }}
	_, err := r.service.Copy(r.ctx, request, r.session)
	return err
}

func TestATransactionByKeyEqualsItsStatementsOneByOneOrStoresNothing(t *testing.T) {
	for _, options := range []protocol.Options{oneBucket, fourBuckets, keyed} {
		withTables(t, func(t *testing.T, r *rig) {
			r.create(options)
			random := rand.New(rand.NewPCG(1, 2))
			stored := map[int]int{}
			for range 30 {
				within, tx := r.begin(r.ctx, nil)
				rows := maps.Clone(stored)
				for range 1 + random.IntN(8) {
					within.changeAtRandom(random, rows)
				}
				require.ElementsMatch(t, linesOf(stored), r.rows("t"))
				require.False(t, r.isLocked())
				if random.IntN(3) > 0 {
					require.NoError(t, tx.Commit())
					stored = rows
				}
				tx.Rollback()
				require.ElementsMatch(t, linesOf(stored), r.rows("t"))
			}
		})
	}
}

// changeAtRandom runs a statement, and makes the same change in a map.
func (r *rig) changeAtRandom(random *rand.Rand, rows map[int]int) {
	id, n := random.IntN(6), random.IntN(100)
	_, exists := rows[id]
	var statement string
	changes, code := exists, ""
	kind := random.IntN(5)
	switch kind {
	case 0:
		statement = fmt.Sprintf("insert into t values (%d, %d)", id, n)
		changes = !exists
		if exists {
			code = uniqueViolation
		}
	case 1:
		statement = fmt.Sprintf("insert into t values (%d, %d) on conflict do nothing", id, n)
		changes = !exists
	case 2:
		statement = fmt.Sprintf("insert into t values (%d, %d) on conflict (id) do update set n = excluded.n", id, n)
		changes = true
	case 3:
		statement = fmt.Sprintf("update t set n = %d where id = %d", n, id)
	case 4:
		statement = fmt.Sprintf("delete from t where id = %d", id)
	}
	count, err := r.service.Run(r.ctx, Parse(statement, true), r.session)
	require.Equal(r.t, code != "", err != nil, "%s: %v", statement, err)
	require.Equal(r.t, changes, count == 1, statement)
	switch {
	case err != nil:
		require.Equal(r.t, code, codeOf(err))
	case kind == 4:
		delete(rows, id)
	case changes:
		rows[id] = n
	}
}

func linesOf(rows map[int]int) (lines []string) {
	for id, n := range rows {
		lines = append(lines, fmt.Sprintf("[%d,%d]", id, n))
	}
	return lines
}

func TestATransactionFailsAtItsCommitIfAnotherHasChangedItsRows(t *testing.T) {
	for _, options := range []protocol.Options{oneBucket, fourBuckets, keyed} {
		for own, other := range map[string]string{
			"update t set n = 1 where id in (1, 2, 3)":             "delete from t where id = 2",
			"insert into t (id) values (7), (8), (9)":              "insert into t (id) values (8)",
			"delete from t where id in (1, 2, 3, 4, 5)":            "update t set n = 5 where id = 5",
			"insert into t (id) values (7) on conflict do nothing": "insert into t (id) values (7)",
		} {
			withTables(t, func(t *testing.T, r *rig) {
				r.createNoted(options)
				within, tx := r.begin(r.ctx, nil)
				within.expect(own, ok)
				r.expect(other, ok)
				before := r.rows("t")
				within.expect("update t set n = 3 where id = 6", ok)
				require.Equal(t, serializationFailure, codeOf(tx.Commit()), own)
				require.Equal(t, before, r.rows("t"))
				require.False(t, r.isLocked())
			})
		}
	}
}

func TestALaterStatementOfATransactionFindsRowsThatOthersHaveStoredMeanwhile(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(oneBucket)
		within, tx := r.begin(r.ctx, nil)
		within.expect("insert into t values (1, 1)", ok)
		r.expect("insert into t values (2, 2)", ok)
		within.expect("insert into t values (2, 0)", uniqueViolation)
		require.NoError(t, tx.Commit())
		require.Equal(t, []string{"[1,1]", "[2,2]"}, r.rows("t"))
	})
}

func TestATransactionWithASnapshotRefusesARowThatHasChangedSince(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.createNoted(fourBuckets)
		snapshot, err := r.service.o.Tables.Plans.NewReadSnapshot(r.ctx, nil, false)
		require.NoError(t, err)
		r.node.Jump(time.Millisecond)
		r.expect("delete from t where id = 1", ok)
		within, tx := r.begin(r.ctx, func(ctx context.Context, table string) ([]protocol.BucketOffset, error) {
			at, err := snapshot.At(ctx, table)
			return at.At, err
		})
		within.expect("update t set n = 1 where id = 2", ok, "update t set n = 1 where id = 1", serializationFailure)
		require.NoError(t, tx.Commit())
	})
}

func TestATransactionRefusesAnotherTable(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table t (id bigint)", ok, "create table u (id bigint)", ok)
		within, tx := r.begin(r.ctx, nil)
		within.expect("insert into t values (1)", ok, "insert into u values (1)", activeTransaction)
		tx.Rollback()
		require.Empty(t, append(r.rows("t"), r.rows("u")...))
	})
}

func TestALargeTransactionIsStagedWithoutALockAndEndsWhole(t *testing.T) {
	const rows = 18
	var lines strings.Builder
	for id := range rows {
		fmt.Fprintf(&lines, "%d\t%s\n", 1+id, strings.Repeat("x", 1<<20))
	}
	for _, key := range []string{"", "primary key"} {
		for _, end := range []string{"commit", "rollback", "idle", "conflict"} {
			withTables(t, func(t *testing.T, r *rig) {
				r.expect("create table t (id bigint "+key+", note text)", ok)
				within, tx := r.begin(r.ctx, nil)
				within.expect("insert into t values (0, '')", ok)
				require.NoError(t, within.copyIn(lines.String()))
				within.expect("insert into t (id) values (-1)", ok)
				require.False(t, r.isLocked())
				require.Less(t, tx.Memory(), int64(1<<20))
				require.Empty(t, r.rows("t"))
				want, code := 0, ""
				switch end {
				case "commit":
					want = rows + 2
				case "rollback":
					tx.Rollback()
					code = "failed"
				case "idle":
					r.pass(maxTransactionIdle * 2)
					r.requireNoLoad()
					code = "25P03"
				case "conflict":
					r.expect("insert into t (id) values (3)", ok)
					want = rows + 3
					if key != "" {
						want, code = 1, serializationFailure
					}
				}
				got := ""
				if err := tx.Commit(); err != nil {
					got = cmp.Or(codeOf(err), "failed")
				}
				require.Equal(t, code, got, end)
				require.Equal(t, want, len(r.rows("t")), end) //nolint:testifylint // Len would print the rows
				r.requireNoLoad()
			})
		}
	}
}

func TestInsertsOfATransactionGoOnWhereverThePendingRowsEnd(t *testing.T) {
	for free := int64(0); free < 1024; free += 16 {
		withTables(t, func(t *testing.T, r *rig) {
			r.create(oneBucket)
			within, tx := r.begin(r.ctx, nil)
			within.expect("insert into t values (1, 1)", ok)
			tx.batch.write.pending.bytes = maxPendingBytes - free
			within.expect("insert into t values (2, 2)", ok, "insert into t values (3, 3)", ok)
			require.NoError(t, tx.Commit())
			require.Len(t, r.rows("t"), 3)
		})
	}
}

func TestACommitAfterAChangeOfItsTableIsWholeOrAConflict(t *testing.T) {
	alter := func(r *rig, a protocol.Alteration) {
		_, err := r.service.o.Tables.DDL.AlterTable(r.ctx, flightrpc.AlterTable{Named: protocol.Named{Name: "t"}, Alteration: a})
		require.NoError(r.t, err)
	}
	const addN = "alter table t add column n bigint"
	for name, each := range map[string]struct {
		change    func(*rig)
		mayCommit bool
	}{
		"truncated":  {func(r *rig) { r.expect("truncate t", ok) }, true},
		"new column": {func(r *rig) { r.expect("alter table t add column m bigint", ok) }, true},
		"new table":  {func(r *rig) { r.expect("drop table t", ok, "create table t (id bigint, n bigint)", ok) }, false},
		"column dropped and added": {func(r *rig) {
			alter(r, protocol.Alteration{Drop: []string{"n"}})
			r.expect(addN, ok)
		}, false},
		"column renamed and added": {func(r *rig) {
			alter(r, protocol.Alteration{Rename: map[string]string{"n": "m"}})
			r.expect(addN, ok)
		}, false},
	} {
		for _, options := range []protocol.Options{{}, {Buckets: 4}, oneBucket, fourBuckets} {
			withTables(t, func(t *testing.T, r *rig) {
				r.create(options)
				r.runRebuilds()
				r.expect("insert into t values (0, 0)", ok)
				within, tx := r.begin(r.ctx, nil)
				within.expect("insert into t values (1, 1), (2, 2)", ok, "insert into t values (3, 3), (4, 4)", ok)
				each.change(r)
				want := len(r.rows("t"))
				if err := tx.Commit(); err == nil && each.mayCommit {
					want += 4
				} else {
					require.Equal(t, serializationFailure, codeOf(err), "%s: %v", name, err)
				}
				require.Len(t, r.rows("t"), want, name)
			})
		}
	}
}

func TestASnapshotHasTheRowsOfATableThatWasReplacedTwiceUntilTheyAreDropped(t *testing.T) {
	for _, names := range [][]string{nil, {"default.t"}} {
		withTables(t, func(t *testing.T, r *rig) {
			r.create(protocol.Options{})
			r.runRebuilds()
			r.expect("insert into t values (1, 1), (2, 2)", ok)
			plans := r.service.o.Tables.Plans
			snapshot, err := plans.NewReadSnapshot(r.ctx, names, true)
			require.NoError(t, err)
			r.node.Jump(time.Millisecond)
			r.expect("insert into t values (3, 3)", ok, "truncate t", ok, "insert into t values (4, 4)", ok, "truncate t", ok)
			at, err := snapshot.At(r.ctx, "default.t")
			require.NoError(t, err)
			counted, err := plans.Count(r.ctx, "t", at.Apply(flightrpc.Selection{}))
			require.NoError(t, err)
			require.EqualValues(t, 2, counted.Rows)
			require.NoError(t, snapshot.CheckRetained(r.ctx, "default.t"))

			r.node.Jump(48 * time.Hour)
			r.pass(3 * time.Minute)
			require.ErrorIs(t, snapshot.CheckRetained(r.ctx, "default.t"), tableservice.ErrRowsGone)
		})
	}
}
