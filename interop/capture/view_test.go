package capture

import (
	"testing"

	"github.com/tidemark-io/tidemark/internal/testing/nightly"
)

func TestViewsSeeWholeTransactionsOfPgbench(t *testing.T) {
	nightly.Only(t)
	t.Parallel()
	run(t, python("", "view_scenes.py", "Pgbench"))
}

func TestAViewStopsWhilePostgreSQLLacksItsTable(t *testing.T) {
	nightly.Only(t)
	t.Parallel()
	run(t, python("", "view_scenes.py", "Renamed"))
}

func TestViewsSurviveARecoveryFromTheStoreAndARepair(t *testing.T) {
	nightly.Only(t)
	t.Parallel()
	run(t, python("", "view_scenes.py", "Recovery", "Repair"))
}

func TestViewsAnswerNexmark(t *testing.T) {
	nightly.Only(t)
	t.Parallel()
	run(t, python("", "view_nexmark.py"))
}
