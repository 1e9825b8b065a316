package integration

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
)

func TestPostgres_DefinitionsFollowTheSessionAndFailWithTheirSQLState(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	f.expect(
		"create schema Shop", "[]", "create schema shop", "42P06", "set search_path = shop", "[]",
		"set search_path = pg_temp", "0A000", "set search_path = shop, pg_temp", "0A000",
		"set search_path = pg_catalog, pg_temp", "[]", "create table stock (n bigint)", "3F000", "set search_path = shop", "[]",
		"create table stock (n bigint)", "[]", "create table stock (a int)", "42P07", "create table kafka.x (a int)", "42000",
		"alter table stock rename to goods", "[]", "drop table stock", "42P01", "create index on goods (n)", "[]",
		"create table u (like goods)", "0A000", "select count(*) from shop.goods", "[[0]]",
		"begin", "[]", "drop table goods", "[]", "select n from goods", "25001", "rollback", "[]",
		"begin", "[]", "drop table absent", "42P01", "rollback", "[]", "begin", "[]", "drop schema shop cascade", "[]", "rollback", "[]",
		"begin", "[]", "alter table goods rename to wares", "[]", "set search_path = other", "[]", "commit", "[]", "select n from shop.wares", "[]",
		"drop schema shop cascade", "[]", "select n from goods", "42P01",
	)
	var batch pgx.Batch
	batch.Queue("drop table t")
	batch.Queue("drop table absent")
	require.Equal(t, "25001", sqlState(f.db.SendBatch(f.ctx, &batch).Close()))
	f.expect("select count(*) from t", "[[3]]")

	batch = pgx.Batch{}
	batch.Queue("create table kept (n int)")
	batch.Queue("rollback")
	require.NoError(t, f.db.SendBatch(f.ctx, &batch).Close(), "a rollback without BEGIN only warns")
	f.expect("select count(*) from kept", "[[0]]")
}

func TestPostgres_AQueryRunsItsWritesInOrderAndSaysWhichStay(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	long := "insert into notes values " + strings.Repeat("('"+strings.Repeat(";", 300)+"'), ", 1000) + "('last');"
	query := "create table notes (note text);; -- a comment;\n" + long + long + "select count(*) from notes"
	_, err := f.db.Exec(f.ctx, query)
	require.ErrorContains(t, err, "No statement of this query has run")
	_, err = f.db.Exec(f.ctx, "set autocommit_writes = on;"+query)
	require.NoError(t, err)
	_, err = f.db.Exec(f.ctx, "insert into notes values ('a'); drop table absent; drop table notes")
	require.ErrorContains(t, err, "not rolled back (statements that wrote: 1, rows: 1)")
	_, err = f.db.Exec(f.ctx, "drop table notes; select 'open")
	require.Equal(t, "42601", sqlState(err))
	_, err = f.db.Exec(f.ctx, "drop table notes; alter table staging.notes set schema public")
	require.ErrorContains(t, err, "No statement of this query has run")
	f.expect("select count(*) from notes", "[[2003]]")
}

func TestPostgres_ATransactionTakesEffectAtItsCommitOrIsRefused(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	other := f.connect("")
	const count = "select count(*) from t"
	f.expect("create table u (id int)", "[]", "begin", "[]", "insert into t values (4, 'x'), (5, 'y')", "[]", "delete from t where id = 1", "[]")
	_, err := f.db.PgConn().CopyFrom(f.ctx, strings.NewReader("6\tz\n"), "copy t from stdin")
	require.NoError(t, err)
	require.Equal(t, "[[3]]", queryText(f.ctx, other, count))
	f.expect("select count(*) from u", "[[0]]", "commit", "[]", count, "[[5]]")

	for _, misfit := range []string{"insert into u values (1)", "truncate t", "drop table u", count, "select name from t where id = 7"} {
		f.expect("begin", "[]", "insert into t values (7, 'x')", "[]", misfit, "25001", "commit", "[]", count, "[[5]]")
		_, err = f.db.Exec(f.ctx, "create table left_behind (n int); insert into t values (7, 'x'); "+misfit)
		require.Equal(t, "25001", sqlState(err))
		f.expect(count, "[[5]]", "select n from left_behind", "42P01")
	}

	f.expect(
		"begin", "[]", "savepoint a", "[]", "insert into u values (1)", "[]", "rollback to a", "[]",
		"insert into t values (7, 'x')", "[]", "savepoint b", "[]", "insert into t values (2, 'x')", "23505", "rollback to b", "[]", "commit", "[]",
		"begin", "[]", "insert into t values (8, 'x')", "[]", "savepoint c", "[]", "insert into t values (9, 'x')", "[]", "rollback to c", "0A000",
		"commit", "[]", count, "[[6]]", "select count(*) from u", "[[0]]",
		"begin", "[]", "create table if not exists u (id int)", "[]", "insert into u values (1)", "[]", "rollback", "[]",
		"begin", "[]", "update t set name = 'own' where id = 2", "[]",
	)
	require.Equal(t, "[]", queryText(f.ctx, other, "update t set name = 'other' where id = 2"))
	f.expect("commit", "40001", "select name from t where id = 2", "[[other]]")

	insert := func(id string) []pgproto3.FrontendMessage {
		return []pgproto3.FrontendMessage{
			&pgproto3.Parse{Query: "insert into t values ($1, 'x')"}, &pgproto3.Bind{Parameters: [][]byte{[]byte(id)}}, &pgproto3.Execute{},
			&pgproto3.Close{ObjectType: 'P'}, &pgproto3.Flush{},
		}
	}
	require.Equal(t, "12C312EZ", f.exchange(slices.Concat(insert("20"), insert("2"))...))
	require.Equal(t, "12C312C3Z", f.exchange(slices.Concat(insert("20"), insert("21"))...))
	f.expect(count, "[[8]]")
}

func TestPostgres_WritesWithAutocommitWritesCannotBeRolledBack(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	_, err := f.db.Exec(f.ctx, "begin; drop table t; create table t (n int); commit")
	require.ErrorContains(t, err, "SET autocommit_writes = on")
	f.expect(
		"set autocommit_writes = on", "[]",
		"begin", "[]", "create table notes (n int)", "[]", "insert into notes values (1)", "[]", "commit", "[]",
		"begin read only", "[]", "truncate notes", "25006", "rollback", "[]",
		"begin", "[]", "insert into notes values (2)", "[]", "savepoint s", "[]", "rollback to s", "[]",
		"insert into notes values (3)", "[]", "rollback to s", "42000", "commit", "42000",
		"begin", "[]", "insert into notes values (4), (5)", "[]",
	)
	_, err = f.db.Exec(f.ctx, "rollback")
	require.ErrorContains(t, err, "stay (statements that wrote: 1, rows: 2) (SQLSTATE")
	require.EqualValues(t, 'I', f.db.PgConn().TxStatus())
	f.expect("select count(*) from notes", "[[5]]", "begin", "[]")

	_, err = f.db.PgConn().CopyFrom(f.ctx, strings.NewReader(strings.Repeat("6\n", 100_000)+"bad\n"), "copy notes from stdin")
	require.ErrorContains(t, err, "Rows stored before that: 0")
	f.expect("rollback", "[]", "select count(*) from notes", "[[5]]")
}

func TestPostgres_TruncateEmptiesTablesAndKeepsTheirKeys(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	f.expect(
		"create table notes (n int)", "[]", "truncate notes", "[]", "insert into notes values (1), (null)", "[]",
		"truncate notes, absent", "42P01", "select count(*) from notes", "[[2]]",
		"truncate table only notes, t, notes restart identity", "[]", "select count(*) from notes", "[[0]]", "select count(*) from t", "[[0]]",
		"insert into t values (1, 'a')", "[]", "insert into t values (1, 'b')", "23505", "select name from t", "[[a]]",
	)
}

func TestPostgres_ADumpLoadsWithItsKeysUnlessTheyRepeat(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	_, err := f.db.Exec(f.ctx, `
		SET check_function_bodies = false;
		SELECT pg_catalog.set_config('search_path', '', false);
		CREATE TABLE public.city (id integer NOT NULL, name character varying(40) DEFAULT ''::character varying);
		CREATE SEQUENCE public.city_id_seq AS integer;
		ALTER TABLE public.city_id_seq OWNER TO postgres;
		INSERT INTO public.city VALUES (1, 'Oslo'), (2, 'Oslo');
		SELECT pg_catalog.setval('public.city_id_seq', 2, true);`)
	require.NoError(t, err)
	_, err = f.db.Exec(f.ctx, "alter table public.city add primary key (name)")
	require.Regexp(t, `"Oslo".* has all its rows, and no primary key from this statement \(SQLSTATE 23505`, err)
	f.expect(
		"alter table only public.city add constraint city_pkey primary key (id)", "[]", "insert into public.city values (2, 'Bergen')", "23505",
		"insert into public.city (id) values (3)", "[]", "select name from public.city order by id", "[[Oslo] [Oslo] []]", "show search_path", "[[]]",
	)
}

func TestPostgres_PgxCopiesRowsInTheBinaryFormat(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	f.expect("create table fares (id int, price numeric(9, 2), at timestamptz, stops text[], note jsonb)", "[]")
	load := func(rows ...[]any) error {
		_, err := f.db.CopyFrom(f.ctx, pgx.Identifier{"fares"}, []string{"id", "price", "at", "stops", "note"}, pgx.CopyFromRows(rows))
		return err
	}
	at := time.Date(1969, 7, 20, 20, 17, 40, 5000, time.UTC)
	require.NoError(t, load([]any{-1, 19.895, at, []string{"a,b", ""}, map[string]int{"a": 1}}, []any{2, nil, nil, nil, nil}))
	require.Regexp(t, `row 1: .* does not fit column "price".* No row was stored`, load([]any{3, 12345678.5, nil, nil, nil}))
	var printed strings.Builder
	_, err := f.db.PgConn().CopyTo(f.ctx, &printed, "copy fares to stdout")
	require.NoError(t, err)
	require.Equal(t, "-1\t19.90\t1969-07-20 20:17:40.000005+00\t{\"a,b\",\"\"}\t{\"a\":1}\n2\t\\N\t\\N\t\\N\t\\N\n", printed.String())
}

func TestSQL_AnInsertOfConstantsNeedsNoWorkerAndMayBeLong(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	long := "insert into notes values " + strings.Repeat("(1, '"+strings.Repeat("x", 300)+"'), ", 1000)
	for _, statement := range []string{"create table notes (id real, note text);", long + "(2, 'over Flight')"} {
		result, err := f.Query(f.ctx, statement)
		require.NoError(t, err)
		result.Release()
	}
	require.Equal(t, "[]", queryText(f.ctx, f.db, long+"($2, $1)", "bound", 3))
	_, err := f.db.Exec(f.ctx, long+"(16777217, 'is no real')")
	require.Regexp(t, `row 1001: .*"16777217".* No row was stored`, err)
	f.expect(long+"(1 + 1, '')", "54000", "select count(*) from notes", "[[2002]]", "select id from notes where note = 'bound'", "[[3]]")
}

func TestSQL_AnInsertOfSeveralBatchesStoresAllRowsOrNone(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	require.Equal(t, "[]", queryText(f.ctx, f.db, "create table notes (id real not null, note text)"))
	note := strings.Repeat("x", 1<<20)
	insert := "insert into notes values (1, $1), (2, $1), (3, $1), (4, $1), "
	_, err := f.db.Exec(f.ctx, insert+"(null, $1)", note)
	require.Regexp(t, "row 5: .* No row was stored", err)
	require.Equal(t, "[]", queryText(f.ctx, f.db, insert+"(5, $1)", note))
	f.expect("select id from notes order by id", "[[1] [2] [3] [4] [5]]")
}

func TestPostgres_CopyTakesItsDataInAnyMessagesAndSurvivesAFailure(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	load := func(options string, data ...io.Reader) error {
		_, err := f.db.PgConn().CopyFrom(f.ctx, io.MultiReader(data...), "copy notes from stdin "+options)
		return err
	}
	f.expect("create table notes (id int not null, note text)", "[]", "copy notes from 'notes.csv'", "0A000")
	require.ErrorContains(t, load("(format csv, header match)", strings.NewReader("note,id\n")), "line 1: the header")
	require.Regexp(t, "no disk. No row was stored", load("", strings.NewReader("1\ta\n"), iotest.ErrReader(errors.New("no disk"))))
	require.ErrorContains(t, load("", strings.NewReader("bad\n"+strings.Repeat("1\tunread\n", 100_000))), "line 1:")

	answers := f.exchange(
		&pgproto3.Parse{Query: "copy t (name, id) from stdin csv"}, &pgproto3.Bind{}, &pgproto3.Execute{}, &pgproto3.Sync{},
		&pgproto3.CopyData{Data: []byte("\uFEFFAda,")}, &pgproto3.CopyData{Data: []byte("99\r\n")}, &pgproto3.CopyDone{},
	)
	require.Equal(t, "12GCZ", answers)
	f.expect("select name from t where id = 99", "[[Ada]]", "begin read only", "[]", "copy t from stdin", "25006")
}

func TestAccess_StatementsThatDefineAndFillTablesNeedTheRightsOfTheirOperations(t *testing.T) {
	t.Parallel()
	s := newPostgresAccess(t)
	alice, admin := s.login("alice", securitytest.Password), s.login("admin", securitytest.Password)
	for _, table := range []string{"shop.a", "shop.b"} {
		require.Equal(t, "[]", queryText(s.ctx, admin, "create table "+table+" (n int)"))
	}
	s.allow(kadm.OpDelete, "shop.")
	s.allow(kadm.OpDelete, "shop.a")
	for _, statement := range []string{
		"create schema other", "drop schema if exists other", "drop schema shop cascade", "create table if not exists shop.b (n int)",
		"alter table shop.a add m int", "alter table shop.a rename to c", "alter table if exists shop.absent add m int",
		"insert into shop.a values (1)", "insert into shop.b (absent) values (1)", "copy shop.a from stdin", "truncate shop.a",
		"alter table shop.a add primary key (n)", "alter table shop.a alter n set default 1",
	} {
		require.Equal(t, "42501", queryText(s.ctx, alice, statement), statement)
	}
	s.allow(kadm.OpWrite, "shop.a")
	require.Equal(t, "[]", queryText(s.ctx, alice, "insert into shop.a values (2)"))
	require.Equal(t, "42501", queryText(s.ctx, alice, "truncate shop.a"))
	require.Equal(t, "[[2]]", queryText(s.ctx, admin, "select * from shop.a"))
}
