package manual

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// providePostgres gives the reader Debian's PostgreSQL programs and a free port, and stops the database that the reader leaves running.
func (r *reader) providePostgres() {
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	require.NoError(r.t, err)
	require.NotEmpty(r.t, found, "run interop/setup.sh")
	programs := filepath.Dir(found[len(found)-1])

	// PostgreSQL refuses to run as root, and another user cannot enter the test's own directory.
	dir, err := os.MkdirTemp("", "tidemark-manual-")
	require.NoError(r.t, err)
	r.t.Cleanup(func() {
		_ = exec.Command("sh", "-c", r.functions+"pg_ctl -D shop-data -m immediate stop").Run() // fails if the page has stopped it
		require.NoError(r.t, os.RemoveAll(dir))
	})
	asOwner := ""
	if os.Geteuid() == 0 {
		const nobody = 65534
		require.NoError(r.t, os.Chown(dir, nobody, nobody))
		asOwner = fmt.Sprintf("setpriv --reuid=%d --regid=%[1]d --clear-groups", nobody)
	}
	for _, name := range []string{"initdb", "pg_ctl", "psql"} {
		r.functions += fmt.Sprintf(`%s() (cd '%s' && HOME=$PWD LC_ALL=C.UTF-8 %s %s/%[1]s "$@"); `, name, dir, asOwner, programs)
	}

	address, err := server.FreeAddr()
	require.NoError(r.t, err)
	_, port, err := net.SplitHostPort(address)
	require.NoError(r.t, err)
	r.toServer = append(r.toServer, "5433", port)
	r.toPage = append(r.toPage, address, "127.0.0.1:5433")
}
