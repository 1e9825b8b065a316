package integration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/node/nodetest"
	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/internal/service/security/securitytest"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var schema = arrow.NewSchema([]arrow.Field{{Name: "n", Type: arrow.PrimitiveTypes.Int64}}, nil)

// accessRig is nodes whose Kafka and Flight listeners are all SASL_SSL, with the table and the topic "secret", and the user alice.
type accessRig struct {
	*testing.T
	ctx      context.Context
	ca       *authtest.CA
	machines []*nodetest.Machine
	admin    *kadm.Client
	table    *protocol.Table
}

func newAccessRig(t *testing.T, machines ...*nodetest.Machine) *accessRig {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	s := &accessRig{T: t, ctx: ctx, ca: authtest.NewCA(t.TempDir()), machines: machines}
	config := securitytest.Config(s.ca, authtest.NewIssuer(t.TempDir()))
	for _, m := range machines {
		m.Protocol, m.Config.Security, m.Config.Tables.Flight.Listen = "SASL_SSL://", config, "SASL_SSL://"+nodetest.FreePort()
		m.Start()
	}
	s.admin = kadm.NewClient(s.kafka("admin"))
	_, err := s.admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: securitytest.Password}})
	require.NoError(t, err)
	_, err = s.admin.CreateTopic(ctx, 1, int16(len(machines)), map[string]*string{"min.insync.replicas": new(fmt.Sprint(len(machines)))}, "secret")
	require.NoError(t, err)
	tables, err := tableclient.Dial(s.flight(0).Target(), grpc.WithTransportCredentials(credentials.NewTLS(s.ca.Client(s.ca.Issue("admin", time.Hour).Pair))))
	require.NoError(t, err)
	defer func() { _ = tables.Close() }()
	s.table, err = tables.CreateTable(ctx, "secret", schema, protocol.Options{Buckets: 1})
	require.NoError(t, err)
	_, err = tables.CreateTable(ctx, "keyed", schema, protocol.Options{Buckets: 1, PrimaryKey: []string{"n"}})
	require.NoError(t, err)
	return s
}

func (s *accessRig) kafka(user string, opts ...kgo.Opt) *kgo.Client {
	var seeds []string
	for _, m := range s.machines {
		seeds = append(seeds, m.Addr())
	}
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(seeds...), kgo.DialTLSConfig(s.ca.Client()), kgo.MetadataMinAge(20*time.Millisecond),
		kgo.SASL(scram.Auth{User: user, Pass: securitytest.Password}.AsSha256Mechanism()))...)
	require.NoError(s, err)
	s.Cleanup(c.Close)
	return c
}

func (s *accessRig) flight(node int) *grpc.ClientConn {
	conn, err := grpc.NewClient(s.machines[node].Node().Addrs().Flight.String(), grpc.WithTransportCredentials(credentials.NewTLS(s.ca.Client())))
	require.NoError(s, err)
	s.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (s *accessRig) as(user string) context.Context {
	return metadata.AppendToOutgoingContext(s.ctx, "authorization", securitytest.Basic(user, securitytest.Password))
}

func (s *accessRig) allow(op kadm.ACLOperation, topics ...string) (revoke func()) {
	acls := kadm.NewACLs().Allow("User:alice").AllowHosts("*").Topics(topics...).Operations(op).ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := s.admin.CreateACLs(s.ctx, acls)
	require.NoError(s, err)
	return func() {
		_, err := s.admin.DeleteACLs(s.ctx, acls)
		require.NoError(s, err)
	}
}

// call sends one message to any method, and returns the bytes of all answers.
func call(ctx context.Context, conn *grpc.ClientConn, method string, message proto.Message) (answers string, err error) {
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/arrow.flight.protocol.FlightService/"+method)
	if err != nil {
		return "", err
	}
	_, _ = stream.SendMsg(message), stream.CloseSend() // RecvMsg has the status
	for err == nil {
		var answer emptypb.Empty
		err = stream.RecvMsg(&answer)
		answers += string(answer.ProtoReflect().GetUnknown())
	}
	if errors.Is(err, io.EOF) {
		return answers, nil
	}
	return answers, err
}

func put(ctx context.Context, conn *grpc.ClientConn) error {
	stream, err := flight.NewClientFromConn(conn, nil).DoPut(ctx)
	if err != nil {
		return err
	}
	rows, _, _ := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[{"n":1}]`))
	w := flight.NewRecordWriter(stream, ipc.WithSchema(schema))
	w.SetFlightDescriptor(&flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{"secret"}})
	_, _ = w.Write(rows), stream.CloseSend()
	for err == nil {
		_, err = stream.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func command(format string, args ...any) *flight.FlightData {
	return &flight.FlightData{
		FlightDescriptor: &flight.FlightDescriptor{Type: flight.DescriptorCMD, Cmd: fmt.Appendf(nil, format, args...)},
		DataHeader:       flight.SerializeSchema(schema, memory.DefaultAllocator)[8:],
	}
}

func ticket(op, bucket string) *flight.Ticket {
	return &flight.Ticket{Ticket: fmt.Appendf(nil, `{"op":%q,"bucket":%s}`, op, bucket)}
}

func TestAccess_EveryFlightCallRefusesAnonymousAndRightlessClients(t *testing.T) {
	s := newAccessRig(t, nodetest.New(t))
	conn, alice := s.flight(0), s.as("alice")
	table, topic := fmt.Sprintf(`{"table":%d}`, s.table.ID), `{"topic":"secret"}`
	paths := []proto.Message{
		&flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{"secret"}},
		&flight.FlightDescriptor{Type: flight.DescriptorPATH, Path: []string{"missing"}}, command(`{"op":"read","path":["kafka","secret"]}`).FlightDescriptor,
	}
	denied := map[string][]proto.Message{
		"GetFlightInfo": paths, "GetSchema": paths,
		"DoGet": {
			ticket("scan", table), ticket("tail", table), ticket("scan", topic), ticket("tail", topic),
			&flight.Ticket{Ticket: fmt.Appendf(nil, `{"op":"read_file","table":%d,"length":1}`, s.table.ID)},
		},
		"DoPut": {command(`{"op":"append","bucket":%s}`, table), command(`{"op":"append_table","path":["secret"]}`), command(`{"op":"append_table","path":["new"]}`)},
		"DoExchange": {
			command(`{"op":"tail","bucket":%s}`, topic), command(`{"op":"lookup","bucket":%s}`, table), command(`{"op":"lookup","path":["keyed"]}`),
		},
	}
	withoutRights := map[string]codes.Code{
		"Handshake": codes.OK, "ListFlights": codes.OK, "ListActions": codes.OK, "DoAction": codes.InvalidArgument, "PollFlightInfo": codes.Unimplemented,
	}
	methods := new(flight.Empty).ProtoReflect().Descriptor().ParentFile().Services().Get(0).Methods()
	for i := range methods.Len() {
		method := string(methods.Get(i).Name())
		_, err := call(s.ctx, conn, method, new(emptypb.Empty))
		require.Equal(t, codes.Unauthenticated, status.Code(err), method)
		if want, ok := withoutRights[method]; ok {
			answers, err := call(alice, conn, method, new(emptypb.Empty))
			require.Equal(t, want, status.Code(err), method)
			require.NotContains(t, answers, "secret")
			continue
		}
		require.NotEmpty(t, denied[method], method)
		for _, message := range denied[method] {
			_, err := call(alice, conn, method, message)
			require.Equal(t, codes.PermissionDenied, status.Code(err), "%s %v: %v", method, message, err)
			if !strings.Contains(fmt.Sprint(message), "secret") {
				require.NotContains(t, err.Error(), "secret", "an id does not reveal a name")
			}
		}
	}

	actions, err := flight.NewClientFromConn(conn, nil).ListActions(alice, &flight.Empty{})
	require.NoError(t, err)
	const ingestion = `{"name":"i","topic":"secret","table":"secret"}`
	var open []string
	for action, err := actions.Recv(); err == nil; action, err = actions.Recv() {
		var got []codes.Code
		for _, body := range []string{
			`{}`, `{"name":"secret"}`, `{"database":"kafka"}`, `{"bucket":` + table + `}`, `{"bucket":` + topic + `}`, ingestion, `{"name":"secret","rebuild":true}`,
			`{"buckets":[` + table + `]}`, `{"buckets":[` + topic + `],"forwarded":true}`, fmt.Sprintf(`{"table":%d}`, s.table.ID),
		} {
			answers, err := call(alice, conn, "DoAction", &flight.Action{Type: action.Type, Body: []byte(body)})
			require.NotContains(t, answers, "secret")
			got = append(got, status.Code(err))
		}
		if slices.Contains(got, codes.OK) || !slices.Contains(got, codes.PermissionDenied) {
			open = append(open, action.Type)
		}
	}
	// An ingestion whose topic or table the caller may not describe is not found, which the console's tests check.
	require.ElementsMatch(t, []string{
		flightrpc.ActionListDatabases, flightrpc.ActionListTables, flightrpc.ActionListIngestions, flightrpc.ActionListViews,
		"list_nodes",                                                                  // as Kafka's Metadata does
		flightrpc.ActionCaptureOffsets,                                                // for no table; see below
		"describe_tables", "find_tables", "list_plain_views", "translate_plain_views", // they leave out what the caller may not describe
		flightrpc.ActionRebuildIngestion, flightrpc.ActionCheckIngestionRebuild,
		flightrpc.ActionDescribeIngestion, flightrpc.ActionPauseIngestion, flightrpc.ActionResumeIngestion, flightrpc.ActionDeleteIngestion,
		flightrpc.ActionAlterIngestion, flightrpc.ActionReplayIngestion, flightrpc.ActionAcceptIngestion,
		flightrpc.ActionCreateToken, flightrpc.ActionListTokens, flightrpc.ActionRevokeToken, // the tests of tokens check these
		"CreatePreparedStatement", "ClosePreparedStatement", "CloseSession", // their bodies are not JSON, and closing frees nothing
	}, open)
	_, err = call(alice, conn, "DoAction", &flight.Action{Type: flightrpc.ActionCaptureOffsets, Body: []byte(`{"names":["secret"]}`)})
	require.Equal(t, codes.PermissionDenied, status.Code(err), err)
	sql := flightsql.Client{Client: flight.NewClientFromConn(conn, nil)}
	_, err = sql.Prepare(alice, "select * from secret")
	require.Equal(t, codes.PermissionDenied, status.Code(err), err)
	_, err = grpc_health_v1.NewHealthClient(conn).Check(s.ctx, &grpc_health_v1.HealthCheckRequest{})
	require.NoError(t, err)
}

func TestAccess_NoTicketOpensWhatAUserMayNotRead(t *testing.T) {
	s := newAccessRig(t, nodetest.New(t))
	_, err := s.admin.CreateTopic(s.ctx, 1, 1, map[string]*string{"tidemark.storage": new("object")}, "objects")
	require.NoError(t, err)
	s.allow(kadm.OpDescribe, "*")
	s.allow(kadm.OpAll, "kafka.objects", "keyed")
	for id := range s.table.ID + 5 {
		for _, op := range []string{"scan", "read", "describe_bucket", "list_tables"} {
			_, err := call(s.as("alice"), s.flight(0), "DoGet", ticket(op, fmt.Sprintf(`{"table":%d}`, id)))
			require.Error(t, err)
		}
	}
}

func TestAccess_ARevokedRightEndsARunningTail(t *testing.T) {
	s := newAccessRig(t, nodetest.New(t))
	conn, revoke := s.flight(0), s.allow(kadm.OpRead, "default.secret")
	tail, err := flight.NewClientFromConn(conn, nil).DoGet(s.as("alice"), ticket("tail", fmt.Sprintf(`{"table":%d},"offset":0`, s.table.ID)))
	require.NoError(t, err)
	nextRows := func() error {
		require.NoError(t, put(s.as("admin"), conn))
		for {
			if data, err := tail.Recv(); err != nil || len(data.DataBody) > 0 {
				return err
			}
		}
	}
	require.NoError(t, nextRows())
	revoke()
	require.Equal(t, codes.PermissionDenied, status.Code(nextRows()))
}

func TestAccess_ASecuredClusterReplicatesForwardsAndFailsOver(t *testing.T) {
	machines := nodetest.NewCluster(t, 3)
	nodetest.ShareStore(machines)
	s := newAccessRig(t, machines...)
	token, err := flight.NewClientFromConn(s.flight(0), nil).AuthenticateBasicToken(s.ctx, "alice", securitytest.Password)
	require.NoError(t, err)
	for i := range machines {
		require.Equal(t, codes.PermissionDenied, status.Code(put(token, s.flight(i))))
	}
	s.allow(kadm.OpAll, "secret", "default.secret")
	for i := range machines { // two of them forward
		require.NoError(t, put(token, s.flight(i)))
	}
	require.NoError(t, s.kafka("alice").ProduceSync(s.ctx, &kgo.Record{Topic: "secret", Value: []byte("on all three")}).FirstErr())

	topics, err := s.admin.ListTopics(s.ctx, "secret")
	require.NoError(t, err)
	leader := machines[topics["secret"].Partitions[0].Leader-1]
	leader.CutPower(nodetest.Cut{})
	leader.Start() // with a new key
	alice := s.kafka("alice", kgo.ConsumeTopics("secret"))
	require.NoError(t, alice.ProduceSync(s.ctx, &kgo.Record{Topic: "secret"}).FirstErr())
	require.Equal(t, "on all three", string(alice.PollRecords(s.ctx, 1).Records()[0].Value))
}
