package integration

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// stagedLines are more than a statement holds before it stages them.
const stagedLines = 5000

// beginCopy returns once a COPY into t has staged some rows. finish ends its data, and returns its error.
func (f *postgresFixture) beginCopy(db *pgx.Conn) (finish func() error) {
	data, sender := io.Pipe()
	result := make(chan error, 1)
	go func() {
		_, err := db.PgConn().CopyFrom(f.ctx, data, "copy t from stdin")
		result <- errors.Join(err, data.Close())
	}()
	_, err := io.WriteString(sender, strings.Repeat("7\t"+strings.Repeat("x", 1000)+"\n", stagedLines))
	require.NoError(f.t, err)
	f.awaitStaged(true)
	return func() error { return errors.Join(sender.Close(), <-result) }
}

func (f *tableFixture) awaitStaged(exists bool) {
	require.Eventually(f.t, func() bool {
		names, err := f.ListTables(f.ctx, "")
		return err == nil && slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, "__load_") }) == exists
	}, testTimeout, poll)
}

func startPostgresWithLog(t *testing.T, m *nodetest.Machine) *postgresFixture {
	f := startPostgres(t, m)
	f.expect("drop table t", "[]", "create table t (id bigint, name text)", "[]", "insert into t values (1, 'Ana')", "[]")
	return f
}

func TestPostgres_ACopySurvivesARebuildAndFailsWholeAfterAPurge(t *testing.T) {
	t.Parallel()
	f := startPostgresWithLog(t, nodetest.New(t))
	finish := f.beginCopy(f.connect(""))
	f.expect("select count(*) from t", "[[1]]")
	f.rebuild(protocol.Reshape{Rename: map[string]string{"name": "note"}})
	require.NoError(t, finish())
	f.expect("select count(*) from t where note is not null", "[[5001]]")

	finish = f.beginCopy(f.connect(""))
	_, err := f.PurgeTable(f.ctx, "t")
	require.NoError(t, err)
	f.awaitStaged(false)
	require.Regexp(t, "purge.* Rows stored before that: 0", finish())
	f.expect("select count(*) from t", "[[5001]]")
}

func TestPostgres_AWriterAndACopyGoOnAfterTheirTableWasReplacedAndDropped(t *testing.T) {
	t.Parallel()
	f := startPostgresWithLog(t, nodetest.New(t))
	w := f.writer(tableclient.WriterOptions{})
	require.NoError(t, errors.Join(w.Write(f.rows(people, `[2,"early"]`)), w.Flush()))
	data, sender := io.Pipe()
	copied, copier := make(chan error, 1), f.connect("")
	go func() {
		_, err := copier.PgConn().CopyFrom(f.ctx, data, "copy t from stdin")
		copied <- errors.Join(err, data.Close())
	}()
	_, err := io.WriteString(sender, "3\tearly\n")
	require.NoError(t, err)

	for range 20 { // more than the table lists
		f.expect("insert into t values (4, 'gone')", "[]", "truncate t", "[]")
		state, err := f.DescribeRebuild(f.ctx, "t")
		require.NoError(t, err)
		require.NoError(t, f.DropTable(f.ctx, state.OldTable))
	}
	require.NoError(t, errors.Join(w.Write(f.rows(people, `[5,"late"]`)), w.Close()))
	_, err = io.WriteString(sender, strings.Repeat("7\t"+strings.Repeat("x", 1000)+"\n", stagedLines))
	require.NoError(t, errors.Join(err, sender.Close(), <-copied))
	f.expect("select count(*) from t", "[[5002]]")
}

func TestPostgres_AStoppedLoadSurvivesAPurgeAndEndsWithTruncate(t *testing.T) {
	t.Parallel()
	f := startPostgres(t, nodetest.New(t))
	f.expect("drop table t", "[]")
	f.create("id int64, n int64", protocol.Options{Buckets: 2, PrimaryKey: []string{"id"}, Aggregates: map[string]string{"n": "sum"}})
	const load = "insert into t values (1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6)"
	f.expect("insert into t values (1, 9223372036854775807)", "[]", load, "42000")

	preview, err := f.CheckRemoval(f.ctx, protocol.CheckRemoval{Name: "t", Action: flightrpc.ActionPurgeTable})
	require.NoError(t, err)
	require.Empty(t, preview.Tables)
	purged, err := f.PurgeTable(f.ctx, "t")
	require.NoError(t, err)
	require.Regexp(t, "t__load_.* has stopped", strings.Join(purged.Left, " "))
	f.expect("insert into t values (2, 2)", "42000")

	f.expect("truncate t", "[]", load, "[]", "select count(*) from t", "[[6]]")
	f.awaitStaged(false)
}

func TestPostgres_AnotherNodeDropsTheRowsThatADeadOneHasStaged(t *testing.T) {
	t.Parallel()
	machines := nodetest.NewCluster(t, 2)
	nodetest.ShareStore(machines)
	survivor := startTablesOn(t, machines[1])
	finish := func() func() error {
		f := startPostgresWithLog(t, machines[0])
		return f.beginCopy(f.db)
	}()
	machines[0].CutPower(nodetest.Cut{Keep: 1})
	require.Error(t, finish())
	survivor.awaitStaged(false)
	require.Eventually(t, func() bool {
		rows, err := survivor.Count(survivor.ctx, "t", "")
		return err == nil && rows == 1
	}, testTimeout, poll)
}

func TestPostgres_TheFirstReadOfAGoClientHasAllRowsThatADeadNodeHasCommitted(t *testing.T) {
	t.Parallel()
	const lines = 4 * stagedLines // which are appended in several writes
	machines := nodetest.NewCluster(t, 2)
	nodetest.ShareStore(machines)
	survivor := startTablesOn(t, machines[1])
	f := startPostgresWithLog(t, machines[0])
	table, err := survivor.DescribeTable(survivor.ctx, "t")
	require.NoError(t, err)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = f.db.PgConn().CopyFrom(f.ctx, strings.NewReader(strings.Repeat("7\t"+strings.Repeat("x", 1000)+"\n", lines)), "copy t from stdin") // it is cut off
	}()
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(table.Buckets, func(p protocol.Placement) bool {
			state, err := survivor.DescribeBucket(survivor.ctx, p.Bucket)
			return err == nil && state.HighWatermark > 1
		})
	}, testTimeout, time.Millisecond)
	machines[0].CutPower(nodetest.Cut{Keep: 1})
	<-ended

	var rows int64
	reader := survivor.reader(tableclient.ReadOptions{Columns: []string{"id"}})
	for reader.Next() {
		rows += reader.RecordBatch().NumRows()
	}
	require.NoError(t, reader.Err())
	require.EqualValues(t, 1+lines, rows)
}

func TestPostgres_AStoppingServerWaitsForTheCommitOfAClientThatHasWritten(t *testing.T) {
	t.Parallel()
	f := startPostgresWithLog(t, nodetest.New(t))
	idle := f.connect("")
	f.expect("set autocommit_writes = on", "[]", "begin", "[]", "insert into t values (2, 'Bo')", "[]")
	committed := make(chan error)
	go func() {
		ctx, cancel := context.WithTimeout(f.ctx, time.Minute)
		defer cancel()
		_ = idle.PgConn().WaitForNotification(ctx) // which ends when the listener stops
		committed <- f.db.PgConn().Exec(ctx, "commit").Close()
	}()
	f.machine.Stop()
	require.NoError(t, <-committed)
}
