package flights

import (
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/service/security/authtest"
	"github.com/tidemark-io/tidemark/interop/server"
)

// viewTests are the files of the package's tests that belong to views. They take as long as all the others.
var viewTests = []string{"test_view_plans.py", "test_views.py"}

func TestThePythonPackageFromItsWheel(t *testing.T) {
	files, err := fs.Glob(pythonTests(), "test*.py")
	require.NoError(t, err)
	runPythonTests(t, "venv", slices.DeleteFunc(files, func(file string) bool { return slices.Contains(viewTests, file) })...)
}

func TestViewsThroughThePythonPackage(t *testing.T) {
	for _, file := range viewTests {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			runPythonTests(t, "venv", file)
		})
	}
}

func TestDBSQLRefusesAnOlderDuckDB(t *testing.T) {
	const script = `import tidemark
try:
    tidemark.connect().sql("select 1")
except ImportError as error:
    print(error)`
	out := newWorkspace(t).run(exec.Command(install.Path("venv-lake", "bin", "python"), "-c", script))
	require.Contains(t, string(out), "db.sql() needs DuckDB 2 or later, but found 1.5")
}

func pythonTests() fs.FS { return os.DirFS(filepath.Join(install.Root(), "python", "tests")) }

// runPythonTests takes the Python environment of the package and of the server's workers.
func runPythonTests(t *testing.T, environment string, files ...string) {
	w := newWorkspace(t, sqlPython(environment)...)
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
	require.NoError(t, os.CopyFS(w.dir, pythonTests()))
	unittest := []string{"RESTART_URL=" + restarts.URL, install.Path(environment, "bin", "python"), "-m", "unittest"}
	w.run(exec.Command("env", append(unittest, files...)...))
}

func TestFlightSQLThroughADBC(t *testing.T) {
	newWorkspace(t).run(install.Python("sql/test_adbc.py"))
}

func TestAConstantMeansTheSameInFlightSQLAndInDBSQL(t *testing.T) {
	newWorkspace(t).run(install.Python("sql/test_constants.py"))
}

func TestFlightSQLThroughSQLAlchemy(t *testing.T) {
	newWorkspace(t).run(install.Python("sql/test_sqlalchemy.py"))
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
	w.run(install.Python("sql/logins.py", s.Flight, s.CA.File, certificate("alice"), password, s.Issuer.Token("alice", nil), certificate("admin")))
}

func TestTheExamplesOfThePythonAndFlightSQLPagesRun(t *testing.T) {
	docs := filepath.Join(install.Root(), "docs")
	newWorkspace(t).python("recipes", filepath.Join(docs, "tables", "python.md"), filepath.Join(docs, "tables", "flight-sql.md"))
}
