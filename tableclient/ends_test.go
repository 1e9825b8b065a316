package tableclient_test

import (
	"context"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// GetFlightInfo ends bucket 0 at offset 7. Bucket 1, which the table's description lacks, ends at 9 in a ticket with ranges.
func (s *fakeServer) GetFlightInfo(context.Context, *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.planErr != nil {
		return nil, s.planErr
	}
	info := &flight.FlightInfo{}
	for _, ticket := range []flightrpc.Scan{
		{Bucket: protocol.Bucket{Table: 1}, Pinned: true, Offset: new(int64(0)), To: new(int64(7))},
		{Bucket: protocol.Bucket{Table: 1}, Pinned: true, Ranges: []byte{0, 1, 4, 5}},
	} {
		info.Endpoint = append(info.Endpoint, &flight.FlightEndpoint{Ticket: &flight.Ticket{Ticket: flightrpc.JSON(ticket)}})
	}
	return info, nil
}

// DoGet notes where a scan ends, and sends nothing.
func (s *fakeServer) DoGet(request *flight.Ticket, _ flight.FlightService_DoGetServer) error {
	ticket := flightrpc.Scan{To: new(int64(-1))}
	err := json.Unmarshal(request.Ticket, &ticket)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.received = append(s.received, fmt.Sprintf("bucket %d to %d", ticket.Bucket.Bucket, *ticket.To))
	return err
}

func TestAReadOfAWholeTableEndsWhereTheServersPlanDoes(t *testing.T) {
	for _, until := range []tableclient.Position{{}, tableclient.Latest()} {
		server := startFakeServer(t)
		client, err := tableclient.Dial(server.address)
		require.NoError(t, err)
		reader, err := client.Read(t.Context(), "t", tableclient.ReadOptions{Until: until})
		require.NoError(t, err)
		require.False(t, reader.Next())
		require.NoError(t, reader.Err())
		require.ElementsMatch(t, []string{"bucket 0 to 7", "bucket 1 to 9"}, server.batches())
		require.NoError(t, client.Close())
	}
}

func TestTheEndsOfATableAreThoseOfTheServersPlan(t *testing.T) {
	client, err := tableclient.Dial(startFakeServer(t).address)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	ends, err := client.Ends(t.Context(), &protocol.Table{Name: "default.t"})
	require.NoError(t, err)
	require.Equal(t, []protocol.BucketOffset{{Bucket: protocol.Bucket{Table: 1}, Offset: 7}, {Bucket: protocol.Bucket{Table: 1, Bucket: 1}, Offset: 9}}, ends)
}

func TestAReadOfChosenBucketsEndsWhereThePlanDoesOrWarnsThatThereIsNone(t *testing.T) {
	for _, c := range []struct {
		planErr  error
		scan     string
		end      int64
		warnings int
	}{
		{scan: "bucket 0 to 7", end: 7},
		{planErr: status.Error(codes.Unavailable, "bucket 1 has no leader"), scan: "bucket 0 to -1", end: 8, warnings: 2},
	} {
		server := startFakeServer(t)
		server.mu.Lock()
		server.planErr = c.planErr
		server.mu.Unlock()
		client, err := tableclient.Dial(server.address)
		require.NoError(t, err)
		var warnings []string
		ctx := tableclient.WithWarnings(t.Context(), func(text string) { warnings = append(warnings, text) })
		chosen := protocol.Bucket{Table: 1}

		reader, err := client.Read(ctx, "t", tableclient.ReadOptions{Buckets: []protocol.Bucket{chosen}})
		require.NoError(t, err)
		require.False(t, reader.Next())
		require.NoError(t, reader.Err())
		require.Equal(t, []string{c.scan}, server.batches())

		ends, err := client.Ends(ctx, &protocol.Table{Name: "default.t"}, chosen)
		require.NoError(t, err)
		require.Equal(t, []protocol.BucketOffset{{Bucket: chosen, Offset: c.end}}, ends)
		require.Len(t, warnings, c.warnings)
		require.NoError(t, client.Close())
	}
}
