//go:build peers

package heavy

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTablesEqualThePostgreSQLThatDebeziumCaptures(t *testing.T) {
	s := startTidemark(t)
	out, err := install.Python("debezium_peer.py", binary, s.Addr(), s.FlightAddr(), install.Path()).CombinedOutput()
	require.NoError(t, err, "%s", out)
}
