package flightserver

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

func TestWorkersCanNeitherWriteNorSendSQL(t *testing.T) {
	w := &workerService{service: &service{}}
	for _, name := range []string{flightrpc.ActionDropTable, flightrpc.ActionTrim, flightrpc.ActionAlterTable, flightsql.CreatePreparedStatementActionType} {
		require.Equal(t, errNotForWorkers, w.DoAction(&flight.Action{Type: name}, nil), name)
	}
	command, err := flightsql.CreateStatementQueryTicket([]byte("{}"))
	require.NoError(t, err)
	require.Equal(t, errNotForWorkers, w.DoGet(&flight.Ticket{Ticket: command}, nil))
	_, err = w.GetFlightInfo(t.Context(), &flight.FlightDescriptor{Cmd: command})
	require.Equal(t, errNotForWorkers, err)
	require.Equal(t, codes.Unimplemented, status.Code(w.DoPut(nil)))
}
