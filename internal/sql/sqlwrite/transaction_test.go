package sqlwrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// begin returns a rig whose statements belong to a new transaction.
func (r *rig) begin(ctx context.Context, isolation Isolation) (*rig, *Transaction) {
	within := *r
	within.session.Transaction = r.service.Begin(ctx, isolation)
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
				within, tx := r.begin(r.ctx, Isolation{})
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
				within, tx := r.begin(r.ctx, Isolation{})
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
		within, tx := r.begin(r.ctx, Isolation{})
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
		within, tx := r.begin(r.ctx, Isolation{Snapshot: func(ctx context.Context, table string) ([]protocol.BucketOffset, error) {
			at, err := snapshot.At(ctx, table)
			return at.At, err
		}})
		within.expect("update t set n = 1 where id = 2", ok, "update t set n = 1 where id = 1", serializationFailure)
		require.NoError(t, tx.Commit())
	})
}

func TestATransactionWithASnapshotRefusesARowThatChangesJustBeforeItsLookup(t *testing.T) {
	for own, other := range map[string]string{
		"update t set n = 1 where id = 2":                      "delete from t where id = 2",
		"insert into t (id) values (7) on conflict do nothing": "insert into t (id) values (7)",
	} {
		withTables(t, func(t *testing.T, r *rig) {
			r.createNoted(fourBuckets)
			within, _ := r.beginAtSnapshot(false)
			within.session.Admit = func(context.Context, arrow.RecordBatch) error {
				r.expect(other, ok)
				return nil
			}
			within.expect(own, serializationFailure)
		})
	}
}

func TestATransactionRefusesAnotherTable(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.expect("create table t (id bigint)", ok, "create table u (id bigint)", ok)
		within, tx := r.begin(r.ctx, Isolation{})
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
				within, tx := r.begin(r.ctx, Isolation{})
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
			within, tx := r.begin(r.ctx, Isolation{})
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
		"truncated, and column dropped and added": {func(r *rig) {
			r.expect("truncate t", ok)
			alter(r, protocol.Alteration{Drop: []string{"n"}})
			r.expect(addN, ok)
		}, false},
		"column renamed and added between two truncations": {func(r *rig) {
			r.expect("truncate t", ok)
			alter(r, protocol.Alteration{Rename: map[string]string{"n": "m"}})
			r.expect(addN, ok, "insert into t (id) values (0)", ok, "truncate t", ok)
		}, false},
	} {
		for _, options := range []protocol.Options{{}, {Buckets: 4}, oneBucket, fourBuckets} {
			withTables(t, func(t *testing.T, r *rig) {
				r.create(options)
				r.runRebuilds()
				r.expect("insert into t values (0, 0)", ok)
				within, tx := r.begin(r.ctx, Isolation{})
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

func TestTheRowsOfATransactionFollowALogThatWasReplacedTwice(t *testing.T) {
	withTables(t, func(t *testing.T, r *rig) {
		r.create(protocol.Options{})
		r.runRebuilds()
		within, tx := r.begin(r.ctx, Isolation{})
		within.expect("insert into t values (1, 1)", ok)
		for range 2 {
			r.expect("insert into t values (0, 0)", ok, "truncate t", ok)
		}
		require.NoError(t, tx.Commit())
		require.Equal(t, []string{"[1,1]"}, r.rows("t"))
	})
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

// beginAtSnapshot is [rig.begin] for a transaction that reads t as it is now.
func (r *rig) beginAtSnapshot(isSerializable bool) (*rig, *Transaction) {
	snapshot, err := r.service.o.Tables.Plans.NewReadSnapshot(r.ctx, []string{"default.t"}, false)
	require.NoError(r.t, err)
	return r.begin(r.ctx, Isolation{IsSerializable: isSerializable, Snapshot: func(ctx context.Context, table string) ([]protocol.BucketOffset, error) {
		at, err := snapshot.At(ctx, table)
		return at.At, err
	}})
}

// deleteAsWorker sends a DELETE of one row, as a worker does. row has 0, and then the values of the row's identity.
func (r *rig) deleteAsWorker(row string, identity ...string) {
	t := r.table()
	request := Request{
		Command: Delete, Table: t.Name, TableID: uint64(t.ID), SchemaID: t.Newest().ID, Actions: []Action{{Removes: true}}, Identity: map[string]int{},
	}
	columns := "action int32"
	for i, name := range identity {
		request.Identity[name] = i + 1
		columns += ", " + name + " int64"
	}
	schema := arrowtest.Schema(columns)
	require.NoError(r.t, r.session.Transaction.Run(r.ctx, func(ctx context.Context, a *Attempt) error {
		statement, err := a.Open(ctx, request, schema)
		if err == nil {
			_, err = statement.Finish(statement.Add(arrowtest.Rows(r.t, schema, row)))
		}
		return err
	}))
}

func TestASerializableTransactionFailsIfAKeyThatItHasOnlyReadHasChanged(t *testing.T) {
	for _, options := range []protocol.Options{oneBucket, fourBuckets, keyed} {
		for _, each := range []struct{ read, other, code string }{
			{"update t set n = 1 where id = 7", "insert into t (id) values (7)", serializationFailure},
			{"delete from t where id in (2, 7)", "insert into t (id) values (7)", serializationFailure},
			{"insert into t (id) values (2) on conflict do nothing", "delete from t where id = 2", serializationFailure},
			{"update t set n = 1 where id = 7", "insert into t (id) values (8)", ""},
		} {
			for _, isSerializable := range []bool{true, false} {
				withTables(t, func(t *testing.T, r *rig) {
					r.createNoted(options)
					within, tx := r.beginAtSnapshot(isSerializable)
					within.expect(each.read, ok, "update t set n = 9 where id = 1", ok)
					r.expect(each.other, ok)
					before := r.rows("t")
					if err := tx.Commit(); isSerializable && each.code != "" {
						require.Equal(t, each.code, codeOf(err), each.read)
						require.Equal(t, before, r.rows("t"))
					} else {
						require.NoError(t, err, each.read)
						require.Contains(t, r.rows("t"), "[1,9,null]")
					}
					require.False(t, r.isLocked())
				})
			}
		}
	}
}

func TestASerializableTransactionFailsIfATableThatItsWorkerHasReadHasChanged(t *testing.T) {
	for _, options := range []protocol.Options{oneBucket, fourBuckets, keyed} {
		withTables(t, func(t *testing.T, r *rig) {
			r.createNoted(options)
			within, tx := r.beginAtSnapshot(true)
			within.deleteAsWorker("[0,1]", "id")
			r.expect("insert into t (id) values (7)", ok)
			require.Equal(t, serializationFailure, codeOf(tx.Commit()))
			require.Len(t, r.rows("t"), 7)

			within, tx = r.beginAtSnapshot(true)
			within.deleteAsWorker("[0,1]", "id")
			require.NoError(t, tx.Commit())
			require.Len(t, r.rows("t"), 6)
		})
	}
}

func TestACommitNeedsEachRightThatItsStatementsHaveNeeded(t *testing.T) {
	rights := []auth.Operation{auth.Write, auth.Read, auth.Alter}
	for _, options := range []protocol.Options{{Buckets: 1}, oneBucket} {
		for _, revoked := range rights {
			withTables(t, func(t *testing.T, r *rig) {
				isKeyed := r.createNoted(options).Keyed()
				r.runRebuilds()
				user := auth.User("u")
				var acls []auth.ACL
				for _, operation := range rights {
					acls = append(acls, auth.ACL{
						Type: auth.TopicResource, Name: "default.t", Pattern: auth.Literal, Principal: user, Host: auth.Wildcard,
						Operation: operation, Permission: auth.Allow,
					})
				}
				index := auth.NewIndex(acls)
				session := &auth.Session{Principal: user, Authorizer: &auth.Authorizer{
					ACLs: func() *auth.Index { return index }, IsSuper: func(string) bool { return false }, Denied: func(*auth.Session, *auth.DeniedError) {},
				}}
				within, tx := r.begin(auth.NewContext(r.ctx, session), Isolation{})
				within.ctx = auth.NewContext(r.ctx, session)
				if isKeyed {
					within.expect("delete from t where id = 1", ok)
				} else {
					within.deleteAsWorker("[0,-1,0,0]", partitionColumn, bucketColumn, offsetColumn)
				}
				index = auth.NewIndex(slices.DeleteFunc(slices.Clone(acls), func(acl auth.ACL) bool { return acl.Operation == revoked }))
				if err := tx.Commit(); isKeyed && revoked == auth.Alter {
					require.NoError(t, err)
					require.Len(t, r.rows("t"), 5)
				} else {
					require.Equal(t, tableservice.Denied, tableservice.KindOf(err), "keyed %t, without %v: %v", isKeyed, revoked, err)
					require.Len(t, r.rows("t"), 6)
				}
				r.requireNoLoad()
			})
		}
	}
}

func TestASnapshotWaitsForALoadThatWasInterrupted(t *testing.T) {
	for _, names := range [][]string{nil, {"default.t"}} {
		withTables(t, func(t *testing.T, r *rig) {
			r.create(partitioned)
			finish := r.interrupt()
			finished := make(chan error, 1)
			time.AfterFunc(10*time.Second, func() { finished <- finish() })
			plans := r.service.o.Tables.Plans
			snapshot, err := plans.NewReadSnapshot(r.ctx, names, true)
			require.NoError(t, errors.Join(err, <-finished))
			at, err := snapshot.At(r.ctx, "default.t")
			require.NoError(t, err)
			counted, err := plans.Count(r.ctx, "t", at.Apply(flightrpc.Selection{}))
			require.NoError(t, err)
			require.EqualValues(t, 3, counted.Rows)
		})
	}
}
