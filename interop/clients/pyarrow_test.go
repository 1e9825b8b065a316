package clients

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/harness"
)

func TestTablesFromPyarrowPandasPolarsAndDuckDB(t *testing.T) {
	out, err := harness.Install.Python("tables/test_flight.py", harness.Server.FlightAddr()).CombinedOutput()
	require.NoError(t, err, "%s", out)
}
