package flights

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// SQL_COUNT sets the number of statements. Package heavy adds pgJDBC and the oldest DuckDB.
func TestRandomStatementsGiveDuckDBsAnswersThroughEveryPath(t *testing.T) {
	seed, count := fmt.Sprint(sweep.Seed(t)), cmp.Or(os.Getenv("SQL_COUNT"), "100")
	t.Run("DuckDB 2", func(t *testing.T) {
		w := newWorkspace(t)
		w.run(install.Python("sql/differential.py", seed, count, "4", w.HTTPAddr(), "adbc", "command", "console", "psycopg", "psycopg-binary"))
	})
	t.Run("DuckDB 1", func(t *testing.T) { // whose environment has no ADBC
		w := newWorkspace(t, sqlPython("venv-lake")...)
		w.run(install.LakePython("sql/differential.py", seed, count, "8", w.HTTPAddr(), "command", "console", "psycopg-binary"))
	})
}

func TestOrderedSelectionsAndCachedResultsEqualThoseOfAWorker(t *testing.T) {
	seed, count := fmt.Sprint(sweep.Seed(t)), cmp.Or(os.Getenv("SQL_COUNT"), "100")
	for _, environment := range []string{"venv", "venv-lake"} {
		t.Run(environment, func(t *testing.T) {
			w := newWorkspace(t, sqlPython(environment)...)
			w.run(install.Python("sql/test_sql_without_worker.py", w.HTTPAddr(), seed, count))
		})
	}
}
