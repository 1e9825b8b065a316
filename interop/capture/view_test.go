package capture

import (
	"testing"
)

func TestViewsSeeWholeTransactionsOfPgbench(t *testing.T) {
	t.Parallel()
	run(t, python("", "views/scenes.py", "Pgbench"))
}

func TestAViewStopsWhilePostgreSQLLacksItsTable(t *testing.T) {
	t.Parallel()
	run(t, python("", "views/scenes.py", "Renamed"))
}

func TestViewsSurviveARecoveryFromTheStoreAndARepair(t *testing.T) {
	t.Parallel()
	run(t, python("", "views/scenes.py", "Recovery", "Repair"))
}

func TestViewsAnswerNexmark(t *testing.T) {
	t.Parallel()
	run(t, python("", "views/nexmark.py"))
}
