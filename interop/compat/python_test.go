package compat

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

func TestAReleasedPythonPackagePassesItsOwnTestsAgainstThisServer(t *testing.T) {
	eachBuilt(t, "0.3.0", testPythonPackage) // the first two had no package
}

func testPythonPackage(t *testing.T, released version) {
	install, err := server.Installed()
	require.NoError(t, err)
	s := current.serve(t, t.TempDir())
	var restarting sync.Mutex
	// The answer comes between the kill and the start, so that the package meets a server that is down.
	restarts := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, _ *http.Request) {
		restarting.Lock()
		defer restarting.Unlock()
		assert.NoError(t, s.Kill())
		assert.NoError(t, http.NewResponseController(answer).Flush())
		assert.NoError(t, s.Start(t.Context()))
	}))
	t.Cleanup(restarts.Close)
	tests := exec.CommandContext(t.Context(), install.Path("venv", "bin", "python"), "-m", "unittest")
	tests.Dir = t.TempDir()
	require.NoError(t, os.CopyFS(tests.Dir, os.DirFS(filepath.Join(released.tree, "python", "tests"))))
	tests.Env = append(clientEnvironment(s), "RESTART_URL="+restarts.URL, "PYTHONPATH="+filepath.Join(released.tree, "python", "src"),
		"PATH="+filepath.Dir(released.binary)+string(os.PathListSeparator)+os.Getenv("PATH"))
	out, err := tests.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
