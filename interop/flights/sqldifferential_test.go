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
	w := newWorkspace(t)
	w.run(install.Python("sql/differential.py", seed, count, "4", w.HTTPAddr(), "adbc", "command", "console", "psycopg", "psycopg-binary"))
}

func TestOrderedSelectionsAndCachedResultsEqualThoseOfAWorker(t *testing.T) {
	seed, count := fmt.Sprint(sweep.Seed(t)), cmp.Or(os.Getenv("SQL_COUNT"), "100")
	w := newWorkspace(t)
	w.run(install.Python("sql/test_sql_without_worker.py", w.HTTPAddr(), seed, count))
}
