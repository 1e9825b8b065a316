package integration

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const poll = 10 * time.Millisecond

// tableFixture is a node with a table client and a plain Flight client.
type tableFixture struct {
	*tableclient.Client
	t       *testing.T
	ctx     context.Context
	machine *nodetest.Machine
	address string
	conn    *grpc.ClientConn
	plain   flight.Client
}

func startTables(t *testing.T) *tableFixture { return startTablesOn(t, nodetest.New(t)) }

func startTablesOn(t *testing.T, m *nodetest.Machine) *tableFixture {
	m.Config.Tables.Flight.Listen = nodetest.FreePort()
	m.Config.Log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	f := &tableFixture{t: t, ctx: ctx, machine: m, address: m.Start().Addrs().Flight.String()}
	var err error
	f.Client, err = tableclient.Dial(f.address, flightDialer, grpc.WithDefaultCallOptions(grpc.WaitForReady(!m.Config.Cluster.Enabled)))
	require.NoError(t, err)
	t.Cleanup(func() { _ = f.Close() })
	f.conn = dialFlight(t, f.address)
	f.plain = flight.NewClientFromConn(f.conn, nil)
	return f
}

func dialFlight(t testing.TB, address string) *grpc.ClientConn {
	conn, err := grpc.NewClient(address, flightDialer, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (f *tableFixture) restart() {
	f.machine.Stop()
	f.machine.Start()
}

func (f *tableFixture) create(schema string, options protocol.Options) *protocol.Table {
	f.t.Helper()
	table, err := f.CreateTable(f.ctx, "t", arrowtest.Schema(schema), options)
	require.NoError(f.t, err)
	return table
}

func (f *tableFixture) alter(change protocol.Alteration) {
	f.t.Helper()
	_, err := f.AlterTable(f.ctx, "t", change)
	require.NoError(f.t, err)
}

func (f *tableFixture) rows(schema, text string) arrow.RecordBatch {
	return arrowtest.Rows(f.t, arrowtest.Schema(schema), text)
}

func (f *tableFixture) writer(options tableclient.WriterOptions) *tableclient.Writer {
	w, err := f.NewWriter(f.ctx, "t", options)
	require.NoError(f.t, err)
	return w
}

func (f *tableFixture) write(schema, text string) {
	f.t.Helper()
	w := f.writer(tableclient.WriterOptions{})
	require.NoError(f.t, errors.Join(w.Write(f.rows(schema, text)), w.Close()))
}

func (f *tableFixture) reader(options tableclient.ReadOptions) *tableclient.Reader {
	r, err := f.Read(f.ctx, "t", options)
	require.NoError(f.t, err)
	f.t.Cleanup(r.Release)
	return r
}

// next returns n rows of a reader, or all for -1.
func (f *tableFixture) next(r *tableclient.Reader, n int) string {
	f.t.Helper()
	var lines []string
	for (n < 0 || len(lines) < n) && r.Next() {
		lines = append(lines, arrowtest.Lines(r.RecordBatch())...)
	}
	require.NoError(f.t, r.Err())
	return strings.Join(lines, " ")
}

func (f *tableFixture) read(options tableclient.ReadOptions) string {
	return f.next(f.reader(options), -1)
}

func (f *tableFixture) all() string { return sortedRows(f.read(tableclient.ReadOptions{})) }

func (f *tableFixture) lookup(schema, keys string) string {
	f.t.Helper()
	rows, err := f.Lookup(f.ctx, "t", f.rows(schema, keys))
	require.NoError(f.t, err)
	return arrowtest.Text(rows)
}

func sortedRows(rows string) string { return strings.Join(slices.Sorted(strings.FieldsSeq(rows)), " ") }

func columnsOf(text string) protocol.Schema { return protocol.Schema{Schema: arrowtest.Schema(text)} }

func pathDescriptor(name string) *flight.FlightDescriptor {
	return &flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{name}}
}

// putBatches writes batches with arrow-go's client, and returns when they are acknowledged.
func putBatches(ctx context.Context, c flight.Client, to *flight.FlightDescriptor, metadata string, batches ...arrow.RecordBatch) error {
	stream, err := c.DoPut(ctx)
	if err != nil {
		return err
	}
	w := flight.NewRecordWriter(stream, ipc.WithSchema(batches[0].Schema()))
	w.SetFlightDescriptor(to)
	for _, rows := range batches {
		_ = w.WriteWithAppMetadata(rows, []byte(metadata)) // Recv has the reason
	}
	for err = stream.CloseSend(); err == nil; {
		_, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// readTicket reads a ticket with arrow-go's client.
func readTicket(ctx context.Context, c flight.Client, ticket string, visit func(arrow.RecordBatch)) error {
	stream, err := c.DoGet(ctx, &flight.Ticket{Ticket: []byte(ticket)})
	if err != nil {
		return err
	}
	r, err := flight.NewRecordReader(stream)
	if err != nil {
		return err
	}
	defer r.Release()
	for r.Next() {
		visit(r.RecordBatch())
	}
	return r.Err()
}

func ignore(arrow.RecordBatch) {}

func requireStatus(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	require.ErrorContains(t, err, text)
	require.Equal(t, code, status.Code(err), err)
}
