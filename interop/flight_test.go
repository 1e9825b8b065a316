package interop

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTablesFromPyarrowPandasPolarsAndDuckDB(t *testing.T) {
	out, err := shared.install.Python("test_flight.py", shared.under.FlightAddr()).CombinedOutput()
	require.NoError(t, err, "%s", out)
}
