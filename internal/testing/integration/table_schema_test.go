package integration

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// openPut returns a function that sends a batch on one plain DoPut, and waits for its result. The call starts with the first.
func (f *tableFixture) openPut() func(arrow.RecordBatch) error {
	stream, err := f.plain.DoPut(f.ctx)
	require.NoError(f.t, err)
	var w *flight.Writer
	return func(rows arrow.RecordBatch) error {
		if w == nil {
			w = flight.NewRecordWriter(stream, ipc.WithSchema(rows.Schema()))
			w.SetFlightDescriptor(pathDescriptor("t"))
		}
		_ = w.Write(rows) // Recv has the reason
		_, err := stream.Recv()
		return err
	}
}

func (f *tableFixture) schemaText() string {
	f.t.Helper()
	table, err := f.DescribeTable(f.ctx, "t")
	require.NoError(f.t, err)
	return arrowtext.FormatFields(table.Schema().Fields())
}

// forBothKinds runs a test with a log table's options and with those of a table whose primary key is k.
func forBothKinds(t *testing.T, test func(*tableFixture, protocol.Options)) {
	t.Run("log", func(t *testing.T) { test(startTables(t), protocol.Options{}) })
	t.Run("primary key", func(t *testing.T) { test(startTables(t), protocol.Options{PrimaryKey: []string{"k"}}) })
}

func TestTable_AnOpenWriterStoresByNameOrFailsAfterADrop(t *testing.T) {
	forBothKinds(t, func(f *tableFixture, options protocol.Options) {
		const schema = "k int64, email string"
		f.create(schema, options)
		plain, numbered := f.openPut(), f.writer(tableclient.WriterOptions{})
		require.NoError(f.t, plain(f.rows(schema, `[1,"old"]`)))
		f.alter(protocol.Alteration{Drop: []string{"email"}, Add: columnsOf("email string")})
		require.NoError(f.t, plain(f.rows(schema, `[2,"new"]`)))
		_ = numbered.Write(f.rows(schema, `[3,"lost"]`)) // Close repeats its error
		requireStatus(f.t, numbered.Close(), codes.Aborted, `column "email" was dropped`)
		f.alter(protocol.Alteration{Drop: []string{"email"}})
		require.NoError(f.t, plain(f.rows(schema, `[4,null]`)))
		requireStatus(f.t, plain(f.rows(schema, `[5,"lost"]`)), codes.Aborted, `column "email" was dropped`)
		require.Equal(f.t, `[1] [2] [4]`, f.all())
	})
}

func TestTable_ATicketOfAnEarlierSchemaDoesNotReadADroppedColumn(t *testing.T) {
	forBothKinds(t, func(f *tableFixture, options protocol.Options) {
		const schema = "k int64, email string"
		id := f.create(schema, options).ID
		require.NoError(f.t, f.openPut()(f.rows(schema, `[1,"old"]`)))
		f.alter(protocol.Alteration{Drop: []string{"email"}})
		read := func(op, columns string) error {
			ticket := fmt.Sprintf(`{"op": %q, "bucket": {"table": %d, "bucket": 0}, "schema_id": 0, "offset": 0, "columns": %s}`, op, id, columns)
			stream, err := f.plain.DoGet(f.ctx, &flight.Ticket{Ticket: []byte(ticket)})
			require.NoError(f.t, err)
			_, err = stream.Recv()
			return err
		}
		require.NoError(f.t, read("scan", `["k"]`))
		requireStatus(f.t, read("scan", `["email"]`), codes.FailedPrecondition, "was dropped")
		requireStatus(f.t, read("tail", `["k", "email"]`), codes.FailedPrecondition, "was dropped")
	})
}

func TestTable_ARetryIsAcknowledgedAfterItsColumnWasDropped(t *testing.T) {
	forBothKinds(t, func(f *tableFixture, options protocol.Options) {
		const schema = "k int64, v string"
		command := fmt.Sprintf(`{"op": "append", "bucket": {"table": %d, "bucket": 0}, "schema_id": 0, "writer_id": 7}`, f.create(schema, options).ID)
		send := func(sequence int) error {
			to := &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: []byte(command)}
			return putBatches(f.ctx, f.plain, to, fmt.Sprintf(`{"batch_sequence": %d}`, sequence), f.rows(schema, `[1,"a"]`))
		}
		require.NoError(f.t, send(0))
		f.alter(protocol.Alteration{Drop: []string{"v"}})
		require.NoError(f.t, send(0))
		requireStatus(f.t, send(1), codes.Aborted, "was dropped")
		require.Equal(f.t, `[1]`, f.all())
	})
}

func TestTable_AWriterTakesUpNewColumnsAndWiderTypes(t *testing.T) {
	forBothKinds(t, func(f *tableFixture, options protocol.Options) {
		f.create("k int64, n int8 not null", options)
		w := f.writer(tableclient.WriterOptions{})
		require.NoError(f.t, w.Write(f.rows("k int64, n int64", `[1,1]`)))
		f.alter(protocol.Alteration{Widen: columnsOf("n int64")})
		require.Contains(f.t, f.schemaText(), "n int64 not null")
		require.NoError(f.t, w.Write(f.rows("k int64, n int64", `[2,300]`)))
		f.alter(protocol.Alteration{Widen: columnsOf("n int64"), Add: columnsOf("s string")})
		require.NoError(f.t, errors.Join(w.Write(f.rows("k int64, n int64, s string", `[3,null,"x"]`)), w.Close()))
		require.Equal(f.t, `[1,1,null] [2,300,null] [3,null,"x"]`, f.all())
	})
}

func TestTable_AFinerUnitIsRefusedWhileAStoredTimeWouldOverflow(t *testing.T) {
	forBothKinds(t, func(f *tableFixture, options protocol.Options) {
		const schema, endOfTime = "k int64, u struct<at timestamp(s)>", `[1,{"at":"9999-12-31T00:00:00"}]`
		bucket := f.create(schema, options).Buckets[0].Bucket
		f.write(schema, endOfTime)
		f.alter(protocol.Alteration{Widen: columnsOf("u.at timestamp(us)")})
		toNanoseconds := protocol.Alteration{Widen: columnsOf("u.at timestamp(ns)")}
		_, err := f.AlterTable(f.ctx, "t", toNanoseconds)
		requireStatus(f.t, err, codes.InvalidArgument, "outside the range of the finer unit")
		require.Contains(f.t, f.all(), "9999-12-31")

		_, err = f.Trim(f.ctx, bucket, 1)
		require.NoError(f.t, err)
		if len(options.PrimaryKey) > 0 {
			_, err = f.AlterTable(f.ctx, "t", toNanoseconds)
			requireStatus(f.t, err, codes.InvalidArgument, "outside the range") // the row is still current
			f.write("k int64, u null", `[1,null]`)
			_, err = f.Trim(f.ctx, bucket, 3)
			require.NoError(f.t, err)
		}
		stale := f.writer(tableclient.WriterOptions{})
		f.alter(toNanoseconds)
		_ = stale.Write(f.rows(schema, endOfTime)) // Close repeats its error
		requireStatus(f.t, stale.Close(), codes.InvalidArgument, "does not fit timestamp[ns]")
	})
}

func TestTable_WritesAddColumnsOnlyWithTheOption(t *testing.T) {
	forBothKinds(t, func(f *tableFixture, options protocol.Options) {
		f.create("k int64, note null, u struct<a int64>", options)
		wider := f.rows("k int64, note string, u struct<b bool not null>, extra int8 not null", `[1,"late",{"b":true},7]`)
		requireStatus(f.t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", wider), codes.InvalidArgument, "the table has")
		_, err := f.AddColumns(f.ctx, "t", wider.Schema())
		requireStatus(f.t, err, codes.InvalidArgument, "add_columns")

		w := f.writer(tableclient.WriterOptions{})
		f.alter(protocol.Alteration{AddColumns: new(true)})
		requireStatus(f.t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", f.rows("k bool, unwanted bool", `[true,true]`)), codes.InvalidArgument, `"k" is bool`)
		require.NoError(f.t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", wider))
		require.NoError(f.t, errors.Join(w.Write(f.rows("k int64, more string", `[2,"m"]`)), w.Close()))
		require.Contains(f.t, f.schemaText(), "note string, u struct<a int64, b bool>, extra int8, more string")
		require.Equal(f.t, `[1,"late",{"a":null,"b":true},7,null] [2,null,null,null,"m"]`, f.all())
	})
}

func TestTable_AnOpenWriterDoesNotAddARenamedColumnAgain(t *testing.T) {
	for old, renamed := range map[string]string{"a": "b", "l.x": "z"} {
		f := startTables(t)
		const schema = "a int64, l list<struct<x int64, y int64>>"
		f.create(schema, protocol.Options{AddColumns: true})
		w := f.writer(tableclient.WriterOptions{})
		f.alter(protocol.Alteration{Rename: map[string]string{old: renamed}})
		require.NoError(t, w.Write(f.rows(schema, `[1,[{"x":2,"y":3}]]`)))
		requireStatus(t, w.Write(f.rows(schema+", more bool", `[4,[{"x":5,"y":6}],true]`)), codes.Aborted, fmt.Sprintf("%q was renamed", old))
		require.EqualValues(t, 1, w.Acknowledged())
		require.NotContains(t, f.schemaText(), "more")
	}
}

func TestTable_ConcurrentWritersEachAddTheirColumn(t *testing.T) {
	f := startTables(t)
	f.create("k int64", protocol.Options{AddColumns: true})
	var writers sync.WaitGroup
	for i := range 8 {
		rows := f.rows(fmt.Sprintf("shared bool, c%d int8", i), `[true,1]`)
		writers.Go(func() { assert.NoError(t, putBatches(f.ctx, f.plain, pathDescriptor("t"), "", rows)) })
	}
	writers.Wait()
	for i := range 8 {
		column := f.read(tableclient.ReadOptions{Columns: []string{"shared", fmt.Sprint("c", i)}})
		require.Equal(t, "[true,1]"+strings.Repeat(" [true,null]", 7), sortedRows(column))
	}
}

func TestTable_AFollowerOfSomeColumnsOutlivesTheirWideningAndRenaming(t *testing.T) {
	f := startTables(t)
	f.create("n int8, other bool", protocol.Options{})
	r := f.reader(tableclient.ReadOptions{Follow: true, FollowSchema: true, Columns: []string{"n"}})
	f.alter(protocol.Alteration{Widen: columnsOf("n int64")})
	f.write("n int64", `[300]`)
	require.Equal(t, `[300]`, f.next(r, 1))
	f.alter(protocol.Alteration{Rename: map[string]string{"n": "m"}})
	f.write("m int64", `[301]`)
	require.Equal(t, `[301]`, f.next(r, 1))
	require.True(t, r.RecordBatch().Schema().Equal(arrowtest.Schema("n int64")))
}

func TestTable_AFollowerOfANullColumnDoesNotHideItsValues(t *testing.T) {
	f := startTables(t)
	f.create("x null", protocol.Options{})
	r := f.reader(tableclient.ReadOptions{Follow: true})
	f.alter(protocol.Alteration{Widen: columnsOf("x string")})
	f.write("x string", `["shown"]`)
	require.False(t, r.Next())
	require.ErrorContains(t, r.Err(), "does not fit")
}
