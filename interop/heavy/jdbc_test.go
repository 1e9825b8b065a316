//go:build peers

package heavy

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFlightSQLThroughJDBCAndSuperset(t *testing.T) {
	site, err := install.InstallPythonPackage(t.TempDir())
	require.NoError(t, err)
	t.Setenv("PYTHONPATH", site)
	t.Setenv("SPARK_LOCAL_IP", "127.0.0.1")
	run := func(t *testing.T, command *exec.Cmd) {
		command.Dir = t.TempDir()
		out, err := command.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	s := startTidemark(t, "--sql-python", install.Path("venv", "bin", "python"))
	run(t, install.Python("sql/flight_sql_jdbc.py", "write", s.FlightAddr()))
	anyZone := "jdbc:arrow-flight-sql://" + s.FlightAddr() + "?useEncryption=false"
	url := anyZone + "&jvm-time-zone=UTC"
	jar := install.Path("flight-jdbc", "flight-sql-jdbc-driver-19.0.0.jar")

	t.Run("driver", func(t *testing.T) {
		run(t, exec.Command("java", "--add-opens=java.base/java.nio=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow",
			"-Duser.timezone=UTC", "-XX:TieredStopAtLevel=1", "-cp", jar, install.Peer("sql/FlightSql.java"), url))
	})
	t.Run("driver in another zone", func(t *testing.T) {
		run(t, exec.Command("java", "--add-opens=java.base/java.nio=ALL-UNNAMED", "--sun-misc-unsafe-memory-access=allow",
			"-Duser.timezone=America/New_York", "-XX:TieredStopAtLevel=1", "-cp", jar, install.Peer("sql/FlightSql.java"), anyZone))
	})
	t.Run("Superset", func(t *testing.T) { run(t, install.SupersetPython("sql/superset_peer.py", s.FlightAddr())) })
	t.Run("Spark", func(t *testing.T) { run(t, install.SparkPython("sql/flight_sql_jdbc.py", "spark", url, jar)) })
}
