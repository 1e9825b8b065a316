//go:build peers

package heavy

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// onEachDuckDB runs a script with the oldest and the newest DuckDB that the package accepts, against a server whose workers have the same.
// arguments gets the address of its console.
func onEachDuckDB(t *testing.T, script string, arguments func(console string) []string) {
	site, err := install.InstallPythonPackage(t.TempDir())
	require.NoError(t, err)
	for name, environment := range map[string]string{"oldest": "venv-duckdb-oldest", "newest": "venv"} {
		t.Run(name, func(t *testing.T) {
			python := install.Path(environment, "bin", "python")
			s, env := startWithPostgres(t, python)
			command := install.PythonIn(environment, script, arguments(s.HTTPAddr())...)
			command.Env = append(env, "PYTHONPATH="+site, "PATH="+filepath.Dir(binary)+string(os.PathListSeparator)+os.Getenv("PATH"))
			out, err := command.CombinedOutput()
			require.NoError(t, err, "%s", out)
			t.Logf("%s", out)
		})
	}
}

func TestTPCDSGivesDuckDBsAnswers(t *testing.T) { checkTPCDS(t, "lakes", "no-lakes") }

func TestViewsOfTPCDSGiveDuckDBsAnswers(t *testing.T) { checkTPCDS(t, "views") }

// TPCDS_SCALE chooses another scale factor.
func checkTPCDS(t *testing.T, kinds ...string) {
	dir, scale := t.TempDir(), cmp.Or(os.Getenv("TPCDS_SCALE"), "0.02")
	out, err := install.PythonIn("venv-tpcds", "sql/tpcds.py", "generate", dir, scale).CombinedOutput()
	require.NoError(t, err, "%s", out)
	for _, tables := range kinds {
		t.Run(tables, func(t *testing.T) {
			onEachDuckDB(t, "sql/tpcds.py", func(string) []string { return []string{"check", dir, tables} })
		})
	}
}

// SQL_COUNT sets the number of statements.
func TestManyRandomStatementsGiveDuckDBsAnswersThroughEveryPath(t *testing.T) {
	seed := fmt.Sprint(sweep.Seed(t) + 1) // package flights tries the seed itself
	count := cmp.Or(os.Getenv("SQL_COUNT"), "300")
	onEachDuckDB(t, "sql/differential.py", func(console string) []string {
		return []string{seed, count, "2", console, "adbc", "command", "console", "psycopg", "psycopg-binary", "pgjdbc"}
	})
}
