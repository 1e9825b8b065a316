package flights

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/security/auth/authtest"
	"github.com/tidemark-io/tidemark/interop/server"
)

func TestThePythonPackageFromItsWheel(t *testing.T) {
	w := newWorkspace(t)
	var restarting sync.Mutex
	// The answer comes between the kill and the start, so that the package meets a server that is down.
	restarts := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, _ *http.Request) {
		restarting.Lock()
		defer restarting.Unlock()
		assert.NoError(t, w.Kill())
		assert.NoError(t, http.NewResponseController(answer).Flush())
		assert.NoError(t, w.Start(t.Context()))
	}))
	defer restarts.Close()
	t.Setenv("RESTART_URL", restarts.URL)
	require.NoError(t, os.CopyFS(w.dir, os.DirFS(filepath.Join(install.Root(), "python", "tests"))))
	w.run(exec.Command(install.Path("venv", "bin", "python"), "-m", "unittest"))
}

func TestFlightSQLThroughADBC(t *testing.T) {
	newWorkspace(t).run(install.Python("test_adbc.py"))
}

func TestFlightSQLThroughSQLAlchemy(t *testing.T) {
	newWorkspace(t).run(install.Python("test_sqlalchemy.py"))
}

func TestThePythonPackageAndADBCLogInAndObeyACLs(t *testing.T) {
	const password = "alice-secret"
	s, err := server.StartSecuredTidemark(t.Context(), binary, t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, s.Kill()) })
	w := workspace{s.Server, t, t.TempDir(), nil}
	for _, words := range []string{
		"user create alice", "acl allow alice read,write,create --table open_*", "acl allow alice describe,delete --table listed",
	} {
		command := exec.Command(binary, strings.Fields(words)...)
		command.Stdin = strings.NewReader(password + "\n")
		w.run(command)
	}
	certificate := func(user string) string { return s.CA.Issue(user, authtest.Year).File }
	w.run(install.Python("sql_logins.py", s.Flight, s.CA.File, certificate("alice"), password, s.Issuer.Token("alice", nil), certificate("admin")))
}

func TestTheExamplesOfThePythonAndFlightSQLPagesRun(t *testing.T) {
	docs := filepath.Join(install.Root(), "docs")
	newWorkspace(t).python("recipes", filepath.Join(docs, "tables", "python.md"), filepath.Join(docs, "tables", "flight-sql.md"))
}
