package flights

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	install server.Install
	binary  string
	site    string // has the Python package
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tidemark-flights-")
	if err == nil {
		install, err = server.Installed()
	}
	if err == nil {
		binary, err = server.BuildTidemark(install, dir)
	}
	if err == nil {
		site, err = install.InstallPythonPackage(dir)
	}
	code := 1
	if err == nil {
		code = m.Run()
	} else {
		fmt.Fprintln(os.Stderr, err)
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

func start(t testing.TB, s *server.Server, err error) *server.Server {
	require.NoError(t, err)
	require.NoError(t, s.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
	return s
}

// workspace is a server and a directory to run commands in.
type workspace struct {
	*server.Server
	t   testing.TB
	dir string
	// postgres is the environment of the clients of its PostgreSQL listener.
	postgres []string
}

func newWorkspace(t testing.TB, args ...string) workspace {
	listener, postgres, err := server.PostgresListener()
	require.NoError(t, err)
	args = slices.Concat(sqlPython("venv"), listener, args)
	s, err := server.NewTidemark(server.TidemarkOptions{Dir: t.TempDir(), Binary: binary, Args: args})
	return workspace{start(t, s, err), t, t.TempDir(), postgres}
}

func (w workspace) run(c *exec.Cmd) []byte {
	w.t.Helper()
	var out, errs bytes.Buffer
	c.Dir, c.Stderr = w.dir, &errs
	if c.Stdout == nil {
		c.Stdout = &out
	}
	c.Env = append(os.Environ(), "TIDEMARK_SERVER="+w.Addr(), "TIDEMARK_FLIGHT="+w.FlightAddr(), "TZ=UTC", "PYTHONPATH="+site,
		"PATH="+filepath.Dir(binary)+string(os.PathListSeparator)+os.Getenv("PATH"))
	c.Env = append(c.Env, w.postgres...)
	require.NoError(w.t, c.Run(), "%s\n%s", &out, &errs)
	return out.Bytes()
}

func (w workspace) python(args ...string) []byte {
	return w.run(install.Python("tables/flights.py", args...))
}

func (w workspace) writeKillVerify() {
	w.python("write")
	require.NoError(w.t, w.Kill())
	require.NoError(w.t, w.Start(w.t.Context()))
	w.python("verify")
}

func TestFlightsEqualDuckDBsAfterAKillOnTheDefaultStore(t *testing.T) {
	newWorkspace(t).writeKillVerify()
}

func TestFlightsEqualDuckDBsAfterAKillOnS3(t *testing.T) {
	s3, err := server.NewSeaweed(install, t.TempDir())
	start(t, s3, err)
	t.Setenv("AWS_ACCESS_KEY_ID", server.SeaweedClient().AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", server.SeaweedClient().SecretKey)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	bucket, err := server.MakeSeaweedBucket(t.Context(), s3.Addr(), "flights")
	require.NoError(t, err)
	newWorkspace(t, "--store", bucket).writeKillVerify()
}

func TestTheRecipesOfTheManualRun(t *testing.T) {
	newWorkspace(t).python("recipes", filepath.Join(install.Root(), "docs", "tables", "tables.md"))
}

func TestTheExamplesOfRebuildsRun(t *testing.T) {
	newWorkspace(t).python("recipes", filepath.Join(install.Root(), "docs", "tables", "rebuild.md"))
}
