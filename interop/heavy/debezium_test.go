//go:build peers

package heavy

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func runDebezium(t *testing.T, script string) {
	s := startTidemark(t)
	out, err := install.Python(script, binary, s.Addr(), s.FlightAddr(), install.Path(), "http://"+s.HTTPAddr()+"/registry").CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestTablesEqualThePostgreSQLThatDebeziumCaptures(t *testing.T) {
	runDebezium(t, "debezium/peer.py")
}

func TestDebeziumsValuesFromPostgreSQLMySQLAndMongoDBAreExactOrReported(t *testing.T) {
	runDebezium(t, "debezium/sources.py")
}

func TestTablesFollowRandomMigrationsOfPostgreSQLOrDescribeNamesThem(t *testing.T) {
	runDebezium(t, "debezium/migrations.py")
}

func TestTablesEqualPostgreSQLAfterAKilledDebeziumRepeatsItsEvents(t *testing.T) {
	runDebezium(t, "debezium/restart.py")
}
