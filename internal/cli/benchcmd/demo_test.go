package benchcmd

import (
	"io"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
)

// answers is a Flight server that gives each action a fixed result.
type answers struct {
	flight.BaseFlightServer
	results map[string]string
}

func (a *answers) DoAction(action *flight.Action, stream flight.FlightService_DoActionServer) error {
	result, ok := a.results[action.Type]
	if !ok {
		result = "{}"
	}
	return stream.Send(&flight.Result{Body: []byte(result)})
}

func TestTheDemoFailsUnlessEveryRecordBecameOneRow(t *testing.T) {
	for want, results := range map[string]map[string]string{
		"the ingestion refused a record: bad price": {flightrpc.ActionDescribeIngestion: `{"records":5,"errors":1,"last_error":"bad price"}`},
		"the table has 6 rows for 5 records":        {flightrpc.ActionDescribeIngestion: `{"records":5}`, flightrpc.ActionCountRows: `{"rows":6}`},
	} {
		kafka, err := kfake.NewCluster(kfake.NumBrokers(1))
		require.NoError(t, err)
		t.Cleanup(kafka.Close)
		server := flight.NewServerWithMiddleware(nil)
		server.RegisterFlightService(&answers{results: results})
		require.NoError(t, server.Init("127.0.0.1:0"))
		go func() { _ = server.Serve() }()
		t.Cleanup(server.Shutdown)
		require.EqualError(t, DemoIngest(t.Context(), io.Discard, kafka.ListenAddrs()[0], server.Addr().String(), 5), want)
	}
}
