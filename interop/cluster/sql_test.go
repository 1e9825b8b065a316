package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
)

func TestSQLWorkersOfEveryNodeHaveTheCurrentRightsOfEveryKindOfLogin(t *testing.T) {
	const password = "alice-secret"
	ca := authtest.NewCA(t.TempDir())
	issuer := authtest.NewIssuer(t.TempDir())
	certificate := func(user string) string { return ca.Issue(user, authtest.Year).File }
	pem := certificate("server")
	f := prepare(t, Options{FlightProtocol: "SASL_SSL://", Args: []string{
		"--store", "file://" + t.TempDir(), "--store.shared", "--sql-python", install.Path("venv", "bin", "python"),
		"--tls-cert", pem, "--tls-key", pem, "--tls-client-ca", ca.File, "--ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/",
		"--super.users", "User:admin", "--sasl.oauthbearer.jwks.endpoint.url", issuer.Config.JWKSURL,
		"--sasl.oauthbearer.expected.issuer", issuer.Config.Issuer, "--sasl.oauthbearer.expected.audience", issuer.Config.Audiences[0],
	}})
	withoutWorkers := filepath.Join(t.TempDir(), "tidemark")
	f.must(os.WriteFile(withoutWorkers, fmt.Appendf(nil, "#!/bin/sh\nexec '%s' \"$@\" --sql=false\n", program), 0o700))
	f.Nodes[2].UseBinary(withoutWorkers)
	f.startAll()
	f.cli(password+"\n", "user", "create", "alice")
	f.cli("", "acl", "allow", "alice", "read", "--table", "open_*")
	f.cli("", "acl", "allow", "alice", "describe", "--table", "listed")
	script := install.Python("sql/cluster.py", program, ca.File, certificate("admin"), certificate("alice"), password, issuer.Token("alice", nil),
		f.Nodes[0].FlightAddr(), f.Nodes[1].FlightAddr(), f.Nodes[2].FlightAddr())
	script.Env = append(script.Environ(), "PYTHONPATH="+filepath.Join(install.Root(), "python", "src"), "PYTHONDONTWRITEBYTECODE=1",
		"TIDEMARK_SERVER="+f.Nodes[0].Addr())
	f.output(script)
}
