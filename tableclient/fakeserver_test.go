package tableclient_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var numbers = arrowtest.Schema("n int64")

// fakeServer has one table, and fails the batches that a test chooses. The tests of this client against a real
// server are in internal/testing/integration.
type fakeServer struct {
	flight.BaseFlightServer
	address string

	mu       sync.Mutex
	leader   protocol.Node // the answer to find_leader
	answers  []error       // for the next batches; later ones are acknowledged
	received []string
	buckets  int32
	nodes    flightrpc.Nodes // the answer to list_nodes
	planErr  error           // the answer to GetFlightInfo, if set
	// onBatch, if set, gives the answers instead.
	onBatch func(bucket int32) error
}

func startFakeServer(t *testing.T, answers ...error) *fakeServer {
	server := flight.NewServerWithMiddleware(nil)
	require.NoError(t, server.Init("127.0.0.1:0"))
	fake := &fakeServer{address: server.Addr().String(), answers: answers, buckets: 1}
	server.RegisterFlightService(fake)
	var serving sync.WaitGroup
	serving.Go(func() { assert.NoError(t, server.Serve()) })
	t.Cleanup(serving.Wait)
	t.Cleanup(server.Shutdown)
	return fake
}

func (s *fakeServer) DoAction(action *flight.Action, stream flight.FlightService_DoActionServer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	table := protocol.Table{
		Name: "default.t", ID: 1, Options: protocol.Options{Buckets: s.buckets, BucketKey: []string{"n"}},
		Schemas: []protocol.Schema{{Schema: numbers}},
	}
	for n := range s.buckets {
		table.Buckets = append(table.Buckets, protocol.Placement{Bucket: protocol.Bucket{Table: 1, Bucket: n}})
	}
	results := map[string]any{
		flightrpc.ActionInitWriter:     flightrpc.Writer{ID: 7},
		flightrpc.ActionFindLeader:     s.leader,
		flightrpc.ActionDescribeTable:  table,
		flightrpc.ActionListNodes:      s.nodes,
		flightrpc.ActionDescribeBucket: protocol.BucketState{HighWatermark: 8},
	}
	return stream.Send(&flight.Result{Body: flightrpc.JSON(results[action.Type])})
}

func (s *fakeServer) DoPut(stream flight.FlightService_DoPutServer) error {
	reader, err := flight.NewRecordReader(stream)
	if err != nil {
		return err
	}
	defer reader.Release()
	var put flightrpc.Put
	if err := json.Unmarshal(reader.LatestFlightDescriptor().Cmd, &put); err != nil {
		return err
	}
	for reader.Next() {
		var batch flightrpc.PutBatch
		if err := json.Unmarshal(reader.LatestAppMetadata(), &batch); err != nil {
			return err
		}
		text := fmt.Sprintf("epoch %d, sequence %d: %s", *put.WriterID>>48, *batch.Sequence, arrowtest.Text(reader.RecordBatch()))
		if err := s.answer(put.Bucket.Bucket, text); err != nil {
			return err
		}
		if err := stream.Send(&flight.PutResult{AppMetadata: flightrpc.JSON(flightrpc.Appended{})}); err != nil {
			return err
		}
	}
	return reader.Err()
}

func (s *fakeServer) answer(bucket int32, batch string) error {
	s.mu.Lock()
	if onBatch := s.onBatch; onBatch != nil {
		s.mu.Unlock()
		return onBatch(bucket)
	}
	defer s.mu.Unlock()
	s.received = append(s.received, batch)
	if len(s.answers) == 0 {
		return nil
	}
	err := s.answers[0]
	s.answers = s.answers[1:]
	return err
}

func (s *fakeServer) setBuckets(count int32, onBatch func(bucket int32) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buckets = count
	s.onBatch = onBatch
}

func (s *fakeServer) setLeader(leader *fakeServer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leader = protocol.Node{Address: leader.address}
}

// batches returns every batch that has arrived, whether or not it was acknowledged.
func (s *fakeServer) batches() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.received)
}
