//go:build peers

package manual

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

// newDbtReader returns a reader who has dbt, with the adapter installed by its path, and the Python of that installation.
func newDbtReader(t *testing.T) (*reader, string) {
	install, err := server.Installed()
	require.NoError(t, err)
	listener, postgres, err := server.PostgresListener()
	require.NoError(t, err)
	r := newReader(t, "venv", listener...)
	python := install.Path("venv-dbt-newest", "bin", "python")
	site := t.TempDir()
	out, err := exec.Command(python, "-m", "pip", "install", "--disable-pip-version-check", "--no-index", "--no-deps", "--no-build-isolation",
		"--target", site, filepath.Join(r.root, "dbt-tidemark")).CombinedOutput()
	require.NoError(t, err, "run interop/setup.sh peers dbt\n%s", out)
	// Only `dbt --version` asks for the latest version, and no test runs that.
	r.env = slices.Concat(r.env, postgres, []string{"PYTHONPATH=" + site, "DO_NOT_TRACK=1", "DBT_SEND_ANONYMOUS_USAGE_STATS=false", "DBT_VERSION_CHECK=false"})
	r.toServer = append(r.toServer, "9432", strings.TrimPrefix(postgres[1], "PGPORT="))
	r.functions += fmt.Sprintf(`dbt() { '%s' "$@"; }; `, install.Path("venv-dbt-newest", "bin", "dbt"))
	return r, python
}

func TestTheDbtTutorialBuildsLiveModelsThatEqualPostgreSQLs(t *testing.T) {
	r, _ := newDbtReader(t)
	r.providePostgres()
	require.NoError(t, os.CopyFS(r.dir, os.DirFS(filepath.Join(r.root, "examples", "dbt"))))
	profiles := filepath.Join(r.dir, "profiles.yml")
	text, err := os.ReadFile(profiles)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(profiles, []byte(strings.NewReplacer(r.toServer...).Replace(string(text))), 0o644))
	r.follow(filepath.Join(r.root, "docs", "first-steps", "dbt-tutorial.md"))
}

func TestTheDbtAdapterPassesTheBasicTestsOfDbtAndItsOwn(t *testing.T) {
	runAdapterTests(t, "--ignore=test_incremental.py", "--ignore=test_snapshots.py")
}

// runAdapterTests runs the tests in dbt-tidemark that arguments of pytest select.
func runAdapterTests(t *testing.T, selection ...string) {
	r, python := newDbtReader(t)
	require.NoError(t, os.CopyFS(r.dir, os.DirFS(filepath.Join(r.root, "dbt-tidemark", "tests"))))
	pytest := exec.CommandContext(t.Context(), python, "-m", "pytest", "--quiet", "--disable-warnings", "--show-capture=stdout",
		"--ignore=tidemark-data", "--basetemp", t.TempDir())
	pytest.Args = append(pytest.Args, selection...)
	pytest.Dir = r.dir
	pytest.Env = r.env
	out, err := pytest.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
