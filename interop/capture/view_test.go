package capture

import (
	"testing"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func TestViewsSeeWholeTransactionsOfPgbench(t *testing.T) {
	sweep.OnlyWhole(t)
	t.Parallel()
	run(t, python("", "view_scenes.py", "Pgbench"))
}

func TestAViewStopsWhilePostgreSQLLacksItsTable(t *testing.T) {
	sweep.OnlyWhole(t)
	t.Parallel()
	run(t, python("", "view_scenes.py", "Renamed"))
}

func TestViewsSurviveARecoveryFromTheStoreAndARepair(t *testing.T) {
	sweep.OnlyWhole(t)
	t.Parallel()
	run(t, python("", "view_scenes.py", "Recovery", "Repair"))
}

func TestViewsAnswerNexmark(t *testing.T) {
	sweep.OnlyWhole(t)
	t.Parallel()
	run(t, python("", "view_nexmark.py"))
}
