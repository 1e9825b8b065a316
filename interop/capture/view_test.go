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

func TestViewsSurviveARecoveryFromTheStoreAndAnswerNexmark(t *testing.T) {
	nightly.Only(t)
	t.Parallel()
	run(t, python("", "view_scenes.py", "Recovery", "Repair", "Nexmark"))
}
