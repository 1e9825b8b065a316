package integration

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/security/securitytest"
	"github.com/tidemark-io/tidemark/node/nodetest"
)

func TestPostgres_StatementsDefineTablesAndSchemas(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	f.expect(
		"create schema Shop", "[]", "create schema shop", "42P06", "create schema if not exists tidemark.shop", "[]", "set search_path = shop", "[]",
		"create table Stock (shop text, item int, n bigint not null, constraint k primary key (shop, item))", "[]",
		`create table "STOCK" (a int)`, "42P07", "create table if not exists stock (a int)", "[]", "create table kafka.x (a int)", "42000",
		"create table u (a int, A int)", "42701", "create table u (a int, primary key (b))", "42703", "create table u (a money)", "42704",
		"insert into stock values ('a', 1, 5), ('a', 1, 6)", "[]", "insert into stock values ('b', 1, 5), ('b', 2, null)", "23502",
		"insert into stock (shop, item) values ('c', 1)", "42000",
		"alter table stock add note text, add column if not exists n int", "[]", "alter table stock add Note text", "42701",
		"alter table stock rename to goods", "[]", "alter table stock add x int", "42P01", "alter table if exists stock add x int", "[]",
		"select * from shop.goods", "[[a 1 6 <nil>]]", "create index on goods (n)", "[]", "create index on goods (m)", "42703",
		"begin", "[]", "drop schema shop cascade", "25001", "rollback", "[]",
		"drop schema shop", "2BP01", "drop schema shop, absent cascade", "3F000", `drop schema shop, "default" cascade`, "42000",
		"select count(*) from goods", "[[1]]", "drop schema if exists shop, absent cascade", "[]", "drop schema shop", "3F000",
		"select count(*) from t", "[[3]]",
	)
	for statement, named := range map[string]string{
		"create table u (a int default 0)":                     `DEFAULT of column "a"`,
		"create table u (a int not null unique)":               "UNIQUE",
		"create table u (a int references t)":                  "REFERENCES",
		"create table u (a int generated always as (1))":       "GENERATED",
		"create table u (a int, constraint c check (a > 0))":   `CHECK of constraint "c"`,
		"create table u (a int, foreign key (a) references t)": "FOREIGN KEY",
		"create table u (a character varying(5))":              "varchar(5)",
		"create table u (a bigserial)":                         "bigserial",
		"create table u (a int) partition by range (a)":        "PARTITION",
		"create unique index on t (name)":                      "UNIQUE",
		"alter table t add a int not null":                     "NOT NULL",
		"alter table t add primary key (name)":                 "PRIMARY KEY",
		"alter table t drop name":                              "tidemark table alter",
	} {
		_, err := f.db.Exec(f.ctx, statement)
		require.ErrorContains(t, err, named)
		require.Equal(t, "0A000", sqlState(err), statement)
	}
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

func TestPostgres_AFailedCopyNamesItsLineAndWhatItStored(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	load := func(options string, data ...io.Reader) error {
		_, err := f.db.PgConn().CopyFrom(f.ctx, io.MultiReader(data...), "copy notes from stdin "+options)
		return err
	}
	f.expect("create table notes (id int not null, note text)", "[]", "copy notes from 'notes.csv'", "0A000")
	for data, want := range map[string]string{
		"id,note\n1,\"a\nb\"\nx,c\n": `line 4: the value "x" does not fit column "id"`,
		"id,note\n1\n":               "line 2: expected 2 values, .* DELIMITER",
		"id,note\n1,a\n\n":           "line 3: .* the line is empty",
		"id,note\n,a\n":              "line 2: .* NOT NULL",
		"id,note\n1,\"a\n2,b\n":      "line 2: a quote is not closed",
		"id,note\n1,\xe9\n":          "line 2: .* UTF-8",
		"id,note\n\\.\n1,a\n":        "line 2: .* more lines follow",
		"id,note\r1,a\r":             "line 1: a carriage return",
		"note,id\n1,1\n":             "line 1: the header",
	} {
		require.Regexp(t, want+".* No row was stored", load("(format csv, header match)", strings.NewReader(data)))
	}
	require.Regexp(t, "no disk. No row was stored", load("", strings.NewReader("1\ta\n"), iotest.ErrReader(errors.New("no disk"))))

	lines := strings.Repeat("1\t"+strings.Repeat("x", 1000)+"\n", 3000)
	err := load("", strings.NewReader(lines+"bad\n"+lines))
	stored := regexp.MustCompile(`line 3001: .* Rows stored before that: (\d+) `).FindStringSubmatch(fmt.Sprint(err))
	require.NotNil(t, stored, err)
	f.expect("select count(*) from notes", "[["+stored[1]+"]]")

	answers := f.exchange(
		&pgproto3.Parse{Query: "copy t (name, id) from stdin csv"}, &pgproto3.Bind{}, &pgproto3.Execute{}, &pgproto3.Sync{},
		&pgproto3.CopyData{Data: []byte("\uFEFFAda,")}, &pgproto3.CopyData{Data: []byte("1\r\n")}, &pgproto3.CopyDone{},
	)
	require.Equal(t, "12GCZ", answers)
	f.expect("select name from t where id = 1", "[[Ada]]", "begin", "[]", "copy t from stdin", "25001")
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
		"insert into shop.a values (1)", "insert into shop.b (absent) values (1)", "copy shop.a from stdin",
	} {
		require.Equal(t, "42501", queryText(s.ctx, alice, statement), statement)
	}
	s.allow(kadm.OpWrite, "shop.a")
	require.Equal(t, "[]", queryText(s.ctx, alice, "insert into shop.a values (2)"))
	require.Equal(t, "[[2]]", queryText(s.ctx, admin, "select * from shop.a"))
}
