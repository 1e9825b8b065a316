package compat

import (
	"bytes"
	"errors"
	"io/fs"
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
	eachBuilt(t, firstListed, testPythonPackage)
}

func testPythonPackage(t *testing.T, released version) {
	listener, postgres, err := server.PostgresListener()
	require.NoError(t, err)
	s := current.serve(t, t.TempDir(), append(listener, "--sql-python", sqlPython(t))...)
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
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join(released.tree, "python", "tests"))))
	if !released.isAtLeast("0.11.0") {
		correctExpectations(t, dir)
	}
	// It expects a purge to cost a paused view its totals of expired rows.
	replaceInTest(t, filepath.Join(dir, "test_views.py"), "def test_a_paused_view_keeps_the_totals", "def former_a_paused_view_keeps_the_totals")
	// It makes an ingestion fail by deleting its topic, which ends one that has caught up.
	replaceInTest(t, filepath.Join(dir, "test_warnings.py"), "--wait; tidemark topic delete {name}; !",
		"--wait; tidemark ingest pause {name}; echo 3 | tidemark produce {name}; tidemark topic delete {name}; tidemark ingest resume {name}; !")
	tests := exec.CommandContext(t.Context(), sqlPython(t), append([]string{"-m", "unittest"}, modulesWithServer(t, dir)...)...)
	tests.Dir = dir
	tests.Env = append(clientEnvironment(s), "RESTART_URL="+restarts.URL, "PYTHONPATH="+filepath.Join(released.tree, "python", "src"),
		"PATH="+filepath.Dir(released.binary)+string(os.PathListSeparator)+os.Getenv("PATH"))
	tests.Env = append(tests.Env, postgres...)
	out, err := tests.CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// correctExpectations changes the tests that cannot pass as they were released.
func correctExpectations(t *testing.T, dir string) {
	// A wrong result: the * of a view of views had their hidden columns.
	replaceInTest(t, filepath.Join(dir, "test_views.py"), `"a", "b", "_count", "_count_1"), [(5, 5, 1, 1)]`, `"a", "b"), [(5, 5)]`)
	// Another: a failed INSERT left some of its rows.
	replaceInTest(t, filepath.Join(dir, "test_sql_writes.py"), "self.assertGreater(stored, 0)", "self.assertEqual(stored, 0)")
	// Another: an INSERT overwrote the row of an existing key.
	replaceInTest(t, filepath.Join(dir, "test_sql_writes.py"), `["it's", 1]), [(2,)])`, `["it's", 0]), [(2,)])`)
	replaceInTest(t, filepath.Join(dir, "test_sql_writes.py"), `[(1, "x", "it's"), (2,`, `[(0, None, "it's"), (1, "x", "y"), (2,`)
	// Others: a view kept rows that its log had lost, and a stopped one gave its old rows. The released package can ask for neither.
	for _, test := range []string{
		"history_outlasts_a_wider_type", "history_outlasts_a_new_field", "a_dropped_partition_leaves_the_totals", "totals_outlive_their_rows",
		"a_failing_row_stops_a_chain",
	} {
		replaceInTest(t, filepath.Join(dir, "test_views.py"), "def test_"+test, "def former_"+test)
	}
	replaceInTest(t, filepath.Join(dir, "test_views.py"), "[(12,), (51,)]", "[(12,), (50,)]")
	replaceInTest(t, filepath.Join(dir, "test_warnings.py"), "def test_a_view_tells", "def former_a_view_tells")
	// This one checks the wording of the server's message beside the error's type.
	replaceInTest(t, filepath.Join(dir, "test_rebuild.py"), `"offsets begin anew"`, `"offsets begin again"`)
	// This one tells from a bucket's size how rows were sent, which holds only for batches below 64 KiB.
	replaceInTest(t, filepath.Join(dir, "test_write.py"), `["some text" * 20] * 1000`, `["some text" * 20] * 300`)
}

func replaceInTest(t *testing.T, file, text, replacement string) {
	source, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) { // the release is older than that test
		return
	}
	require.NoError(t, err)
	source = bytes.Replace(source, []byte(text), []byte(replacement), 1)
	require.NoError(t, os.WriteFile(file, source, 0o600))
}

// modulesWithServer leaves out the files of tests that run only the release's own code, since no change here can fail them.
func modulesWithServer(t *testing.T, dir string) (modules []string) {
	files, err := filepath.Glob(filepath.Join(dir, "test_*.py"))
	require.NoError(t, err)
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		if bytes.Contains(source, []byte("support")) {
			modules = append(modules, filepath.Base(file))
		}
	}
	require.NotEmpty(t, modules)
	return modules
}
