package flightserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/apache/arrow-go/v18/arrow/flight"
	flightpb "github.com/apache/arrow-go/v18/arrow/flight/gen/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/listener/flightserver/sqlhandler"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/table/logstats"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost/hosttest"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var columns = arrowtest.Schema("id int64, name string")

// rig is a server and a plain Flight client of it.
type rig struct {
	*testing.T
	node     *hosttest.Node
	server   *Server
	client   flightpb.FlightServiceClient
	listener *bufconn.Listener
}

func run(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.Start(t, meta.NewestLevel)
		log := slog.New(slog.DiscardHandler)
		tables := tableservice.New(tableservice.Options{
			NodeID: hosttest.NodeID, Meta: n.Meta, Catalog: n.Catalog, Tablets: n.Host, LookupBytes: 1 << 26, Now: n.Now, Log: log,
			Statistics: logstats.Options{MemoryBytes: 1 << 20, Log: log},
			Advertised: "node1:9123", Address: func(int32) string { return "" },
			NewWriterID: func(context.Context) (int64, error) { return 1, nil },
		})
		defer tables.Close()
		sql := sqlhandler.New(sqlserver.New(sqlserver.Options{Tables: tables}), tables, "test")
		server := New(Options{Tables: tables, SQL: sql, Meta: n.Meta, Memory: memplan.New(1 << 30), Log: log, Actions: map[string]Action{
			"panic": NewAction("Panics", func(context.Context, empty) (empty, error) { panic("unexpected input") }),
		}})
		listener := bufconn.Listen(1 << 16)
		go func() { _ = server.Serve(listener) }()
		defer func() { require.NoError(t, server.Shutdown(t.Context())) }()
		conn, err := grpc.NewClient("passthrough:///node1", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
		require.NoError(t, err)
		defer func() { require.NoError(t, conn.Close()) }()
		test(&rig{T: t, node: n, server: server, client: flightpb.NewFlightServiceClient(conn), listener: listener})
	})
}

func (r *rig) action(ctx context.Context, name, body string) (metadata.MD, error) {
	stream, err := r.client.DoAction(ctx, &flight.Action{Type: name, Body: []byte(body)})
	require.NoError(r, err)
	_, err = stream.Recv()
	header, _ := stream.Header()
	return header, err
}

func (r *rig) create(options protocol.Options) {
	body := protocol.CreateTable{Name: "people", Schema: protocol.Schema{Schema: columns}, Options: options}
	_, err := r.action(r.Context(), flightrpc.ActionCreateTable, string(flightrpc.JSON(body)))
	require.NoError(r, err)
}

func people() *flight.FlightDescriptor {
	return &flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{"people"}}
}

// send writes batches, given as JSON, without ending the call.
func (r *rig) send(stream flight.DataStreamWriter, batches ...string) {
	w := flight.NewRecordWriter(stream, ipc.WithSchema(columns))
	w.SetFlightDescriptor(people())
	for _, rows := range batches {
		require.NoError(r, w.Write(arrowtest.Rows(r, columns, rows)))
	}
}

// put writes every batch before it reads a result, as most clients do.
func (r *rig) put(batches ...string) (results []string) {
	stream, err := r.client.DoPut(r.Context())
	require.NoError(r, err)
	r.send(stream, batches...)
	require.NoError(r, stream.CloseSend())
	for {
		result, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return results
		}
		require.NoError(r, err)
		results = append(results, string(result.AppMetadata))
	}
}

func (r *rig) rows(stream flight.DataStreamReader) (lines []string) {
	reader, err := flight.NewRecordReader(stream)
	require.NoError(r, err)
	defer reader.Release()
	for reader.Next() {
		lines = append(lines, arrowtest.Lines(reader.RecordBatch())...)
	}
	require.NoError(r, reader.Err())
	return lines
}

const (
	ann = `[1,"ann"]`
	bob = `[2,"bob"]`
)

func TestEachBatchGetsItsResultInOrderAndComesBack(t *testing.T) {
	run(t, func(r *rig) {
		results := r.put(ann, bob)
		require.Len(r, results, 2)
		require.Contains(r, results[1], `"first_offset":1`)

		info, err := r.client.GetFlightInfo(r.Context(), people())
		require.NoError(r, err)
		require.EqualValues(r, 2, info.TotalRecords)
		require.Equal(r, "grpc://node1:9123", info.Endpoint[0].Location[0].Uri)
		r.put(ann) // after the ticket's end
		stream, err := r.client.DoGet(r.Context(), info.Endpoint[0].Ticket)
		require.NoError(r, err)
		require.Equal(r, arrowtest.Lines(arrowtest.Rows(r, columns, ann+bob)), r.rows(stream))
	})
}

func TestAnExchangeWithAPathIsALookup(t *testing.T) {
	run(t, func(r *rig) {
		r.create(protocol.Options{PrimaryKey: []string{"id"}})
		r.put(ann + bob)
		stream, err := r.client.DoExchange(r.Context())
		require.NoError(r, err)
		keys := arrowtest.Rows(r, arrowtest.Schema("id int64"), "[2]")
		w := flight.NewRecordWriter(stream, ipc.WithSchema(keys.Schema()))
		w.SetFlightDescriptor(people())
		require.NoError(r, w.Write(keys))
		require.NoError(r, stream.CloseSend())
		require.Equal(r, arrowtest.Lines(arrowtest.Rows(r, columns, bob)), r.rows(stream))
	})
}

func TestAFailedActionHasItsCodeAndLeavesTheServerUp(t *testing.T) {
	run(t, func(r *rig) {
		for _, c := range []struct {
			name, body string
			want       codes.Code
		}{
			{"panic", "", codes.Internal},
			{"unknown", "", codes.InvalidArgument},
			{"BeginTransaction", beginTransaction(r.T), codes.Unimplemented},
			{flightrpc.ActionDescribeTable, `{"name":"missing"}`, codes.NotFound},
			{flightrpc.ActionListTables, `{"databse":"misspelt"}`, codes.InvalidArgument},
			{flightrpc.ActionListTables, `{} {}`, codes.InvalidArgument},
			{flightrpc.ActionListTables, strings.Repeat(" ", maxDocumentBytes) + "{}", codes.InvalidArgument},
			{flightrpc.ActionListTables, "", codes.OK},
		} {
			_, err := r.action(r.Context(), c.name, c.body)
			require.Equal(r, c.want, status.Code(err), "%s: %v", c.name, err)
		}
	})
}

func beginTransaction(t *testing.T) string {
	wrapped, err := anypb.New(&flightpb.ActionBeginTransactionRequest{})
	require.NoError(t, err)
	body, err := proto.Marshal(wrapped)
	require.NoError(t, err)
	return string(body)
}

func TestACallSeesTheMetadataThatItsClientHasSeen(t *testing.T) {
	run(t, func(r *rig) {
		header, err := r.action(r.Context(), flightrpc.ActionCreateDatabase, `{"name":"shop"}`)
		require.NoError(r, err)
		index := r.node.Meta.View().Index()
		require.Equal(r, []string{strconv.FormatUint(index, 10)}, header.Get(flightrpc.AppliedIndexHeader))
		for value, want := range map[string]codes.Code{
			fmt.Sprint(index): codes.OK, fmt.Sprint(index + 100): codes.Unavailable, "soon": codes.InvalidArgument,
		} {
			ctx := metadata.AppendToOutgoingContext(r.Context(), flightrpc.MinAppliedIndexHeader, value)
			_, err := r.action(ctx, flightrpc.ActionListTables, "")
			require.Equal(r, want, status.Code(err), value)
		}
	})
}

func TestAnIncompletePutIsRefusedAndCreatesNoTable(t *testing.T) {
	run(t, func(r *rig) {
		for _, c := range []struct {
			messages []*flight.FlightData
			silent   bool
			want     codes.Code
		}{
			{silent: true, want: codes.DeadlineExceeded},
			{want: codes.InvalidArgument},
			{messages: []*flight.FlightData{{FlightDescriptor: people()}}, want: codes.InvalidArgument},
			{messages: []*flight.FlightData{{FlightDescriptor: people(), DataHeader: []byte("not a schema")}}, want: codes.InvalidArgument},
			{messages: []*flight.FlightData{{FlightDescriptor: people(), DataHeader: schemaHeader()}, {AppMetadata: []byte("x")}}, want: codes.InvalidArgument},
		} {
			stream, err := r.client.DoPut(r.Context())
			require.NoError(r, err)
			for _, m := range c.messages {
				require.NoError(r, stream.Send(m))
			}
			if !c.silent {
				require.NoError(r, stream.CloseSend())
			}
			_, err = stream.Recv()
			require.Equal(r, c.want, status.Code(err), "%v", err)
		}
		_, err := r.client.GetSchema(r.Context(), people())
		require.Equal(r, codes.NotFound, status.Code(err))
	})
}

func schemaHeader() []byte {
	payload := ipc.GetSchemaPayload(columns, memory.DefaultAllocator)
	return payload.Meta().Bytes()
}

func TestShutdownEndsAnOpenPutAfterItsResults(t *testing.T) {
	run(t, func(r *rig) {
		stream, err := r.client.DoPut(r.Context())
		require.NoError(r, err)
		r.send(stream, ann)
		_, err = stream.Recv()
		require.NoError(r, err)
		require.NoError(r, r.server.Shutdown(r.Context()))
		_, err = stream.Recv()
		require.Equal(r, codes.Unavailable, status.Code(err))
	})
}

func TestErrorsKeepTheirReasonsBetweenNodes(t *testing.T) {
	for _, code := range []string{flightrpc.ReasonTooLarge, flightrpc.ReasonPartlyStored, flightrpc.ReasonViewStopped, flightrpc.ReasonNoSQL} {
		sent := flightrpc.WithReasons(tableservice.Errorf(tableservice.Invalid, "in other words"), flightrpc.Reason{Code: code})
		forwarded := fromStatus(toStatus(fromStatus(toStatus(sent))))
		require.Equal(t, []flightrpc.Reason{{Code: code}}, flightrpc.ReasonsOf(forwarded))
		require.Equal(t, tableservice.Invalid, tableservice.KindOf(forwarded))
	}
	require.True(t, flightrpc.TooLarge(toStatus(fmt.Errorf("row 7: %w", arrowbatch.ErrTooLarge))))

	offset, is := tableservice.OversizedAt(fromStatus(toStatus(tableservice.Oversized(41, 9, 8))))
	require.True(t, is)
	require.EqualValues(t, 41, offset)
}

func TestErrorsKeepTheirKindBetweenNodes(t *testing.T) {
	for kind := range tableservice.Kind(len(statusCodes)) {
		if kind != tableservice.NotLeader { // which travels as a redirect
			sent := &tableservice.Error{Kind: kind, Message: "why"}
			require.Equal(t, sent, fromStatus(toStatus(sent)))
		}
	}
	moved := &tableservice.NotLeaderError{Leader: protocol.Node{ID: 2, Address: "node2:9123"}}
	require.Equal(t, tableservice.NotLeader, tableservice.KindOf(fromStatus(toStatus(moved))))
	require.Equal(t, tableservice.ErrSchemaChanged, fromStatus(toStatus(tableservice.ErrSchemaChanged)))
	require.NoError(t, fromStatus(toStatus(nil)))
	require.Len(t, status.Convert(toStatus(errors.New(strings.Repeat("x", 5000)))).Message(), 1000)
}

func TestNoResultFollowsOneThatWasDropped(t *testing.T) {
	r := &results{ready: make(chan struct{}, 1)}
	r.push(make([]byte, maxUnreadBytes+1))
	r.push([]byte("dropped"))
	require.Len(t, r.take(), 1)
	r.push([]byte("would be taken for the dropped one"))
	require.Empty(t, r.take())
}
