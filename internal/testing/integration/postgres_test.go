package integration

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// postgresFixture is a node without SQL workers, so whatever it answers needs none. Its table t has the key id.
type postgresFixture struct {
	*tableFixture
	db *pgx.Conn
}

const people = "id int64, name string"

func startPostgres(t *testing.T, m *nodetest.Machine) *postgresFixture {
	m.Config.Tables.PostgresListen = nodetest.FreePort()
	m.Config.SQL.Disabled = true
	f := &postgresFixture{tableFixture: startTablesOn(t, m)}
	f.create(people, protocol.Options{Buckets: 2, PrimaryKey: []string{"id"}})
	f.write(people, `[1,"Ana"] [2,"b"] [3,null]`)
	f.db = f.connect("")
	return f
}

func (f *postgresFixture) postgresAddress() string { return f.machine.Node().Addrs().Postgres.String() }

func (f *postgresFixture) connect(options string) *pgx.Conn {
	db, err := pgx.Connect(f.ctx, "postgres://ana@"+f.postgresAddress()+"/any?sslmode=prefer&"+options)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = db.Close(context.Background()) })
	return db
}

// queryText returns the rows of a query as Go prints them, or the SQLSTATE of its error.
func queryText(ctx context.Context, db *pgx.Conn, query string, values ...any) string {
	rows, _ := db.Query(ctx, query, values...) // rows has the error
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) ([]any, error) { return row.Values() })
	if err != nil {
		return sqlState(err)
	}
	return fmt.Sprint(all)
}

func sqlState(err error) string {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return e.Code
	}
	return fmt.Sprint(err)
}

// expect runs pairs of a statement and what it must give.
func (f *postgresFixture) expect(steps ...string) {
	f.t.Helper()
	for i := 0; i < len(steps); i += 2 {
		require.Equal(f.t, steps[i+1], queryText(f.ctx, f.db, steps[i]), steps[i])
	}
}

func TestPostgres_SelectionsNeedNoWorkerInAnyModeOfPgx(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	for _, mode := range []string{"cache_statement", "cache_describe", "describe_exec", "exec"} {
		db := f.connect("default_query_exec_mode=" + mode)
		for id, want := range map[any]string{1: "[[Ana 1]]", 3: "[[<nil> 3]]", 4: "[]", nil: "[]"} {
			require.Equal(t, want, queryText(f.ctx, db, `select name, t.id from "default".t where t.id = $1::bigint`, id), mode)
		}
		require.Equal(t, "[[1]]", queryText(f.ctx, db, "select count(*) from t where name = $2 and id < $1", 3, "Ana"), mode)
		require.Equal(t, "[[1]]", queryText(f.ctx, db, "select 1"), mode)
		require.Equal(t, "[[3] [1]]", queryText(f.ctx, db, "select id from t where id = any($1) order by id desc limit $2", []int64{1, 3, 9}, 5), mode)
		require.Equal(t, "[[1 3]]", queryText(f.ctx, db, "select min(id), max(id) from t"), mode)
	}
	_, err := f.db.Exec(f.ctx, "select sum(id) from t")
	require.ErrorContains(t, err, "start it with --sql")
	f.expect("select id from absent", "42P01", "select id from t where id = 1", "[[1]]", "select pg_advisory_unlock_all()", "[[]]")
}

func TestPostgres_APreparedLookupFollowsItsTable(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	find := func() string { return queryText(f.ctx, f.db, "select * from t where id = $1", 1) }
	require.Equal(t, "[[1 Ana]]", find())
	f.write(people, `[1,"Bo"]`)
	require.Equal(t, "[[1 Bo]]", find())

	replace := func(columns, rows string) {
		require.NoError(t, f.DropTable(f.ctx, "t"))
		f.create(columns, protocol.Options{PrimaryKey: []string{"id"}})
		f.write(columns, rows)
	}
	replace(people, `[1,"Cy"]`)
	require.Equal(t, "[[1 Cy]]", find())
	replace(people+", age int32", `[1,"Di",5]`)
	require.Equal(t, "0A000", find(), "pgx would decode the new columns by the old description")
	require.Equal(t, "[[1 Di 5]]", find())

	replace(people+", floor int32", `[1,"Di",5]`)
	require.Equal(t, "0A000", find(), "pgx would give the new column the old name")
	require.Equal(t, "[[1 Di 5]]", find())

	_, err := f.CreateTable(f.ctx, "shop.t", arrowtest.Schema(people+", floor int32"), protocol.Options{PrimaryKey: []string{"id"}})
	require.NoError(t, err)
	f.expect("set search_path = absent, shop", "[]")
	require.Equal(t, "[]", find())
}

func TestPostgres_ALaterMinorVersionIsNegotiatedDown(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	for asked, want := range map[uint32]pgproto3.BackendMessage{
		3<<16 | 1:    &pgproto3.AuthenticationOk{},
		3<<16 | 9999: &pgproto3.NegotiateProtocolVersion{NewestMinorProtocol: pgproto3.ProtocolVersion32, UnrecognizedOptions: []string{}},
	} {
		conn, err := net.Dial("tcp", f.postgresAddress())
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		frontend := pgproto3.NewFrontend(conn, conn)
		frontend.Send(&pgproto3.StartupMessage{ProtocolVersion: asked, Parameters: map[string]string{"user": "ana"}})
		require.NoError(t, frontend.Flush())
		answer, err := frontend.Receive()
		require.NoError(t, err)
		require.Equal(t, want, answer)
	}
}

func TestPostgres_LookupsAndSnapshotsReachTheBucketsOfOtherNodes(t *testing.T) {
	t.Parallel()
	machines := nodetest.NewCluster(t, 3)
	nodetest.ShareStore(machines)
	for _, m := range machines[1:] {
		m.Config.Tables.Flight.Listen = nodetest.FreePort()
		m.Start()
	}
	f := startPostgres(t, machines[0])
	require.NoError(t, f.DropTable(f.ctx, "t"))
	f.create(people, protocol.Options{Buckets: 6, PrimaryKey: []string{"id"}})
	var rows []string
	for id := range 30 {
		rows = append(rows, fmt.Sprintf(`[%d,"n%d"]`, id, id))
	}
	f.write(people, strings.Join(rows, " "))
	for id := range rows {
		require.Equal(t, fmt.Sprintf("[[n%d]]", id), queryText(f.ctx, f.db, "select name from t where id = $1", id))
	}

	f.expect("create table u (id int)", "[]", "begin isolation level repeatable read", "[]", "select count(*) from t", "[[30]]")
	f.write(people, `[1,"later"] [30,"later"] [31,"later"] [32,"later"]`)
	f.expect("select count(*) from t", "[[30]]", "select name from t where id = 1", "[[n1]]", "select count(*) from u", "[[0]]", "commit", "[]")
	f.expect("begin isolation level serializable", "[]", "select count(*) from t", "[[33]]", "select count(*) from u", "0A000", "rollback", "[]")
	f.expect("select count(*) from t where name = 'later'", "[[4]]")
}

func TestPostgres_ARepeatableReadBeginsWhileItsBucketsMoveOrOpen(t *testing.T) {
	t.Parallel()
	machines := nodetest.NewCluster(t, 2)
	nodetest.ShareStore(machines)
	for _, m := range machines {
		m.Config.Cluster.SessionTimeout = 3 * time.Second // longer than a query waits for the ends of buckets
	}
	machines[1].Config.Tables.Flight.Listen = nodetest.FreePort()
	machines[1].Start()
	f := startPostgres(t, machines[0])
	const count = "select count(*) from t"
	for rows, fail := range []func(){
		func() { machines[1].CutPower(nodetest.Cut{}) },
		func() {
			machines[0].CutPower(nodetest.Cut{})
			machines[0].Start()
		},
	} {
		fail()
		f.db = f.connect("")
		want := fmt.Sprintf("[[%d]]", 3+rows)
		f.expect("begin isolation level repeatable read", "[]", count, want)
		other := f.connect("")
		require.Equal(t, want, queryText(f.ctx, other, count))
		require.Equal(t, "[]", queryText(f.ctx, other, "insert into t values ($1, 'later')", 10+rows))
		f.expect(count, want, "commit", "[]")
	}
}

func TestPostgres_ARepeatableReadRefusesWritesThatCannotKeepItsLevel(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	f.expect("create table batch (id bigint, name text)", "[]")
	f.expect("begin isolation level repeatable read", "[]", "select count(*) from batch", "[[0]]")
	f.expect("alter table t append from batch", "0A000", "rollback", "[]")
	f.expect("begin isolation level repeatable read", "[]", "alter table t append from batch", "[]", "commit", "[]")
	f.expect(
		"begin isolation level serializable", "[]", "savepoint s", "[]", "delete from t where id = 7", "[]", "rollback to s", "[]",
		"insert into t values (8, 'x')", "0A000", "rollback", "[]",
	)
}

func TestPostgres_SettingsFollowTransactionBlocks(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	f.expect(
		"set time zone 'Europe/Berlin'", "[]", "set time zone 'Mars'", "22023", "set work_mem = '1GB'", "42704", "set datestyle = german", "22023",
		"begin isolation level repeatable read", "[]", "show transaction_isolation", "[[repeatable read]]",
		"set local time zone -3", "[]", "set app.tenant to 7", "[]", "show timezone", "[[Etc/GMT+3]]",
		"savepoint s", "[]", "set app.tenant to 8", "[]",
		"insert into t values (3, 'x')", "23505", "select 1", "25P02", "rollback to s", "[]",
		"commit", "[]", "show timezone", "[[Europe/Berlin]]", "show app.tenant", "[[7]]",
		"begin", "[]", "reset all", "[]", "show timezone", "[[UTC]]", "rollback", "[]", "show timezone", "[[Europe/Berlin]]",
		"set default_transaction_read_only = true", "[]", "delete from t where id = 1", "25006",
	)
	require.Equal(t, "Europe/Berlin", f.db.PgConn().ParameterStatus("TimeZone"))
	require.Equal(t, "[[5s]]", queryText(f.ctx, f.connect("options=-c%20statement_timeout%3D5s"), "show statement_timeout"))
}

func TestPostgres_ARepeatableReadKeepsTheRowsOfItsFirstQuery(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	const count, lookup = "select count(*) from t", "select name from t where id = 1"
	f.expect("set session characteristics as transaction isolation level serializable", "[]", "begin", "[]", count, "[[3]]", lookup, "[[Ana]]")
	f.write(people, `[1,"Bo"] [9,"z"]`)
	f.expect(lookup, "[[Ana]]", count, "[[3]]", "select max(id) from t", "[[3]]", "delete from t where id = 2", "0A000")
	f.expect("rollback and chain", "[]", lookup, "[[Bo]]", "commit", "[]", "delete from t where id = 9", "[]")

	f.expect("set autocommit_writes = on", "[]", "begin", "[]", count, "[[3]]", "insert into t values (4, 'x')", "[]", count, "[[4]]")
	f.write(people, `[5,"y"]`)
	f.expect("insert into t values (6, 'x')", "40001")
	f.db = f.connect("")
	f.expect("begin", "[]", count, "[[5]]")
	f.write(people, `[6,"z"]`)
	f.expect(count, "[[6]]", "commit", "[]")

	const begin = "begin isolation level repeatable read"
	f.expect(begin, "[]", "select 1", "[[1]]")
	f.write(people, `[1,"Cy"] [7,"w"]`)
	f.expect(count, "[[6]]", "update t set name = 'x' where id = 2", "[]", "update t set name = 'x' where id = 1", "40001", "rollback", "[]")

	f.expect(begin, "[]", count, "[[7]]")
	require.NoError(t, f.DropTable(f.ctx, "t"))
	f.create(people, protocol.Options{})
	f.expect(count, "40001")
}

func TestPostgres_CursorsAndCopyGiveEachRowOnce(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	require.NoError(t, f.DropTable(f.ctx, "t"))
	f.create(people, protocol.Options{Buckets: 1})
	f.write(people, `[1,""] [2,"a,\"b\"\t\\"] [3,null] [4,"d"]`)
	f.expect(
		"declare c cursor for select id from t", "25P01",
		"begin", "[]", "declare c cursor for select id from t", "[]", "declare held cursor with hold for select id from t", "[]",
		"fetch 2 from c", "[[1] [2]]", "move c", "[]", "fetch all in c", "[[4]]", "fetch c", "[]", "commit", "[]",
		"fetch c", "34000", "fetch held", "[[1]]", "fetch backward 1 from held", "0A000", "close held", "[]", "fetch held", "34000",
	)
	for statement, want := range map[string]string{
		"copy t to stdout": "1\t\n2\ta,\"b\"\\t\\\\\n3\t\\N\n4\td\n",
		"copy t (name) to stdout (format csv, header)":     "name\n\"\"\n\"a,\"\"b\"\"\t\\\"\n\nd\n",
		"copy (select id from t limit 0) to stdout binary": "PGCOPY\n\xff\r\n\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff",
	} {
		var got strings.Builder
		_, err := f.db.PgConn().CopyTo(f.ctx, &got, statement)
		require.NoError(t, err)
		require.Equal(t, want, got.String())
	}
	_, err := f.db.PgConn().CopyFrom(f.ctx, strings.NewReader("5\te\n"), "copy t from stdin binary")
	require.Equal(t, "22P04", sqlState(err))

	answers := f.exchange(
		&pgproto3.Parse{Query: "select id from t"}, &pgproto3.Bind{}, &pgproto3.Execute{MaxRows: 3}, &pgproto3.Execute{MaxRows: 3},
		&pgproto3.Bind{Parameters: [][]byte{nil}}, &pgproto3.Execute{},
	)
	require.Equal(t, "12DDDsDCEZ", answers, "after an error, messages are skipped up to Sync")
}

// exchange sends messages and a Sync, and returns the type of each answer.
func (f *postgresFixture) exchange(messages ...pgproto3.FrontendMessage) (types string) {
	frontend := f.db.PgConn().Frontend()
	for _, m := range append(messages, &pgproto3.Sync{}) {
		frontend.Send(m)
	}
	require.NoError(f.t, frontend.Flush())
	for !strings.HasSuffix(types, "Z") {
		answer, err := frontend.Receive()
		require.NoError(f.t, err)
		encoded, err := answer.Encode(nil)
		require.NoError(f.t, err)
		types += string(encoded[:1])
	}
	return types
}

func TestPostgres_OversizedMessagesAreRefusedBeforeTheyAreRead(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	f.expect("select '"+strings.Repeat("x", 300<<10)+"'", "54000", "select 'unterminated", "42601", "select 1", "[[1]]")
	stranger, err := net.Dial("tcp", f.postgresAddress())
	require.NoError(t, err)
	defer func() { _ = stranger.Close() }()
	require.NoError(t, f.db.PgConn().SyncConn(f.ctx)) // after a slow write, pgx may still be reading in the background
	gigabyte := binary.BigEndian.AppendUint32(nil, 1<<30)
	for conn, header := range map[net.Conn][]byte{stranger: gigabyte, f.db.PgConn().Conn(): append([]byte{'Q'}, gigabyte...)} {
		_, err = conn.Write(header)
		require.NoError(t, err)
		answer, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.Regexp(t, "FATAL.*(08P01|54000)", string(answer))
	}

	f.db = f.connect("")
	long := "select 1 /*" + strings.Repeat(" ", 200<<10) + "*/"
	for i := 0; err == nil && i < 1000; i++ {
		_, err = f.db.PgConn().Prepare(f.ctx, fmt.Sprint("s", i), strings.Replace(long, "1", "2", 1), nil)
	}
	require.Equal(t, "54000", sqlState(err))
	f.expect("deallocate all", "[]", long, "[[1]]")
}

func TestPostgres_IdleConnectionsLockNobodyOutAndHearOfAShutdown(t *testing.T) {
	t.Parallel()
	m := nodetest.New(t)
	m.Config.MaxPendingConnections = 4
	f := startPostgres(t, m)
	var silent []net.Conn
	for range 8 {
		conn, err := net.Dial("tcp", f.postgresAddress())
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		silent = append(silent, conn)
	}
	var idle []*pgx.Conn
	for range sweep.Count(150, 1000) {
		idle = append(idle, f.connect(""))
	}
	_, err := io.ReadAll(silent[0])
	require.NoError(t, err)
	require.Equal(t, "[[Ana]]", queryText(f.ctx, idle[0], "select name from t where id = $1", 1))
	m.Stop()
	_, err = idle[len(idle)-1].PgConn().ReceiveMessage(f.ctx)
	require.Equal(t, "57P01", sqlState(err))
}

func TestPostgres_AClientThatStopsReadingIsDisconnected(t *testing.T) {
	t.Parallel()
	m := nodetest.New(t)
	m.Config.SQL.Timeout = 200 * time.Millisecond
	f := startPostgres(t, m)
	f.write(people, `[1,"`+strings.Repeat("x", 1<<20)+`"]`)
	query, err := (&pgproto3.Query{String: "select name from t"}).Encode(nil)
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		_, err := f.db.PgConn().Conn().Write(query)
		return err != nil
	}, patience, poll)
	require.Equal(t, "[[3]]", queryText(f.ctx, f.connect(""), "select count(*) from t"))
}
