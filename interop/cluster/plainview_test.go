package cluster

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPlainViewsAreReplacedThroughOneNodeAndReadThroughAnother(t *testing.T) {
	args := []string{"--store", "file://" + t.TempDir(), "--store.shared", "--sql-python", install.Path("venv", "bin", "python")}
	f := prepare(t, Options{Postgres: true, Args: args}).startAll()
	host, port, err := net.SplitHostPort(f.Nodes[0].PostgresAddr)
	require.NoError(t, err)
	script := install.Python("sql/test_plain_views.py", "-k", "replace", "-k", "materialized")
	script.Env = append(script.Environ(), "PGHOST="+host, "PGPORT="+port, "TIDEMARK_FLIGHT="+f.Nodes[1].FlightAddr(), "TIDEMARK_SERVER="+f.Nodes[1].Addr(),
		"PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"), "PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1")
	out, err := script.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
