package cluster

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
)

func TestSQLEqualsDuckDBThroughTheLakeFlightAndFlightSQL(t *testing.T) {
	const password = "a-long-secret"
	ca := authtest.NewCA(t.TempDir())
	pem := ca.Issue("server", authtest.Year).File
	f := prepare(t, Options{FlightProtocol: "SASL_SSL://", Args: []string{
		"--store", "file://" + t.TempDir(), "--store.shared", "--tls-cert", pem, "--tls-key", pem,
		"--sql-python", install.Path("venv", "bin", "python"),
	}}).startAll()
	f.cli(password+"\n", "user", "create", "alice")
	f.cli(password+"\n", "user", "create", "bob")
	f.cli("", "acl", "allow", "alice", "all", "--table", "default.*")
	f.cli("", "acl", "allow", "bob", "describe", "--table", "default.*")
	var nodes []string
	for _, n := range f.Nodes {
		nodes = append(nodes, n.FlightAddr())
	}
	tpch := t.TempDir()
	f.output(install.LakePython("sql/tpch.py", cmp.Or(os.Getenv("TPCH_SCALE"), "0.01"), tpch))
	script := install.Python("sql/proof.py", strings.Join(nodes, ","), ca.File, password, tpch, cmp.Or(os.Getenv("SQL_SEEDS"), "0:2"))
	script.Env = append(script.Environ(), "PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1")
	t.Log(f.output(script))
}
