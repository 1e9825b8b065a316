package capture

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

var (
	install server.Install
	binary  string
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tidemark-capture-")
	defer func() { _ = os.RemoveAll(dir) }()
	if err == nil {
		install, err = server.Installed()
	}
	if err == nil {
		binary, err = server.BuildTidemark(install, dir)
	}
	if err != nil {
		panic(err)
	}
	m.Run()
}

// python returns a command that runs a script. postgres names an installation of setup.sh, or is empty for Debian's.
func python(postgres, script string, args ...string) *exec.Cmd {
	c := install.OldestDuckDBPython(script, args...)
	if postgres != "" {
		postgres = install.Path(postgres)
	}
	c.Env = append(c.Environ(), "TIDEMARK="+binary, "POSTGRESQL="+postgres, "PYTHONDONTWRITEBYTECODE=1", "INTEROP_CACHE="+install.Path(),
		"PYTHONPATH="+filepath.Join(install.Root(), "python", "src"))
	return c
}

// withNewestDuckDB is [python] for a script that reads no Iceberg.
func withNewestDuckDB(script string) *exec.Cmd {
	c := install.Python(script)
	c.Env = python("", script).Env
	return c
}

func run(t testing.TB, c *exec.Cmd) string {
	out, err := c.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

// The checks of each change run this one scene.
func TestATableIsCopiedAndThenFollowsItsSource(t *testing.T) {
	t.Parallel()
	run(t, python("", "capture/scenes.py", "Rows.test_large_values_survive_updates_of_their_neighbours_and_keys"))
}

func TestThePostgreSQLListenerSendsWhatARealPostgreSQLSends(t *testing.T) {
	t.Parallel()
	run(t, python("", "postgres/beside.py"))
}

func TestInsertAndCopyStoreWhatARealPostgreSQLStores(t *testing.T) {
	t.Parallel()
	run(t, withNewestDuckDB("postgres/writes.py")) // whose environment has SQLAlchemy and psycopg2
}

func TestUpdateDeleteAndMergeChangeWhatARealPostgreSQLChanges(t *testing.T) {
	t.Parallel()
	run(t, withNewestDuckDB("postgres/changes.py"))
}

func TestDeclaredTypesAndRulesHoldAsInARealPostgreSQLOrAreRefused(t *testing.T) {
	t.Parallel()
	run(t, withNewestDuckDB("postgres/declared.py"))
}

func TestEnumsAndNumbersHaveTheResultsOfARealPostgreSQLInEveryInterfaceAndView(t *testing.T) {
	t.Parallel()
	run(t, python("", "postgres/emulated.py"))
}

func TestViewsLakesAndChangelogsFollowChangesAsInARealPostgreSQL(t *testing.T) {
	t.Parallel()
	run(t, python("", "postgres/followers.py"))
}

func TestSQLOfPostgreSQLsClientsMeansWhatItDoesInARealPostgreSQL(t *testing.T) {
	t.Parallel()
	run(t, python("", "postgres/dialect.py"))
}

func TestEachFunctionOfARealPostgreSQLHasItsValueOrIsRefused(t *testing.T) {
	t.Parallel()
	t.Log(run(t, withNewestDuckDB("postgres/functions.py")))
}

func TestGeneratedQueriesAnswerAsARealPostgreSQLDoesOrAreRefused(t *testing.T) {
	t.Parallel()
	run(t, python("", "postgres/generated.py"))
}

func TestQueriesThatAreCutIntoViewsAndTablesAnswerAsARealPostgreSQLDoesOrWarn(t *testing.T) {
	t.Parallel()
	run(t, withNewestDuckDB("postgres/split.py"))
}

func TestSQLSeesWholeTransactionsOfTheSource(t *testing.T) {
	t.Parallel()
	run(t, python("", "capture/transactions.py"))
}
