//go:build peers

package heavy

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// runLoads runs a script that starts its own servers.
func runLoads(t *testing.T, command *exec.Cmd) {
	command.Dir = t.TempDir()
	command.Env = append(os.Environ(), "TIDEMARK="+binary, "PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1",
		"WORKER_PYTHON="+install.Path("venv", "bin", "python"), "NEWEST_CLIENTS="+install.Path("psql-newest", "bin"))
	out, err := command.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func TestDumpsOfPostgreSQLLoadWithTheirRowsAndKeys(t *testing.T) {
	runLoads(t, install.Python("postgres/dumps.py"))
}

func TestLoadersThatAreCutOffEndWithTheRowsOfPostgreSQL(t *testing.T) {
	runLoads(t, install.PythonIn("venv-loaders", "postgres/cutoffs.py"))
}

func TestSQLMeshMeltanoSQLAlchemyAndDjangoChangeWhatTheyChangeInPostgreSQL(t *testing.T) {
	t.Setenv("SQLMESH", install.Path("venv-sqlmesh", "bin", "sqlmesh"))
	t.Setenv("MELTANO", install.Path("venv-meltano", "bin", "meltano"))
	runLoads(t, install.PythonIn("venv-loaders", "postgres/frameworks.py"))
}

func TestLoadersStoreWhatTheyStoreInPostgreSQL(t *testing.T) {
	runLoads(t, install.PythonIn("venv-loaders", "postgres/loaders.py"))
}
