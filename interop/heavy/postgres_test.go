//go:build peers

package heavy

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
	"github.com/tidemark-io/tidemark/interop/server"
)

// startWithPostgres returns a server whose workers have a Python, and the environment of its clients.
func startWithPostgres(t testing.TB, python string) (*server.Server, []string) {
	flags, env, err := server.PostgresListener()
	require.NoError(t, err)
	s := startTidemark(t, append(flags, "--sql-python", python)...)
	return s, slices.Concat(os.Environ(), env, []string{
		"TIDEMARK_FLIGHT=" + s.FlightAddr(), "TZ=UTC", "PYTHONPATH=" + filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1",
		"PGJDBC=" + pgJDBC(), "NODE_PATH=" + install.Path("node-pg", "node_modules"),
	})
}

func pgJDBC() string { return install.Path("pgjdbc", "postgresql-42.7.15.jar") }

func TestPostgreSQLsHeavierClientsQueryAndFindTheTables(t *testing.T) {
	s, env := startWithPostgres(t, install.Path("venv", "bin", "python"))
	run := func(t *testing.T, command *exec.Cmd) {
		command.Dir = t.TempDir()
		command.Env = env
		out, err := command.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	run(t, install.Python("postgres/tables.py"))
	odbc, _ := filepath.Glob("/usr/lib/*/odbc/psqlodbcw.so") // the pattern is valid
	require.NotEmpty(t, odbc, "run interop/setup.sh peers")
	env = append(env, "PSQLODBC="+odbc[0], "PSQL="+install.Path("psql-oldest", "bin", "psql")+":"+install.Path("psql-newest", "bin", "psql"))
	for name, command := range map[string]*exec.Cmd{
		"pgJDBC": exec.Command("java", "-XX:TieredStopAtLevel=1", "-cp", pgJDBC(), install.Peer("postgres/PostgresJdbc.java")),
		"node":   exec.Command("node", install.Peer("postgres/node.js")),
		"ORMs":   exec.Command("node", install.Peer("postgres/orms.js")),
		"tools":  install.PythonIn("venv-postgres-tools", "postgres/tools.py"),
		"pgcli":  install.PythonIn("venv-pgcli", "postgres/pgcli.py"),
	} {
		t.Run(name, func(t *testing.T) { run(t, command) })
	}
	t.Run("Superset", func(t *testing.T) {
		run(t, install.Python("sql/flight_sql_jdbc.py", "write", s.FlightAddr()))
		run(t, install.SupersetPython("sql/superset_peer.py", "postgresql://ana@/tidemark"))
	})
}

func TestGeneratedTransactionsLeavePostgreSQLsRowsOrAreRefused(t *testing.T) {
	t.Setenv("PGJDBC", pgJDBC())
	runLoads(t, install.Python("postgres/transactions.py"))
}

// BENCH_ROWS chooses another number of flights.
func BenchmarkPostgresListener(b *testing.B) {
	for b.Loop() {
		command := install.Python("bench/postgres.py", cmp.Or(os.Getenv("BENCH_ROWS"), "3400000"), "10")
		require.NoError(b, driver.RunPython(b.Context(), install, binary, command))
	}
}
