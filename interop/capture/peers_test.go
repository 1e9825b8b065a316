//go:build peers

package capture

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// Installations of setup.sh.
const oldest, newest = "postgresql-oldest", "postgresql-newest"

func TestEverySceneOnTheOldestPostgreSQL(t *testing.T) { runEveryScene(t, oldest) }

func TestEverySceneOnTheNewestPostgreSQL(t *testing.T) { runEveryScene(t, newest) }

// CAPTURE_ROUNDS sets the rounds of random writes and migrations.
func runEveryScene(t *testing.T, postgres string) {
	for _, script := range [][]string{{"capture_faults.py"}, {"capture_commands.py"}, {"capture_samples.py", "Samples"}} {
		t.Run(script[0], func(t *testing.T) {
			t.Parallel()
			run(t, python(postgres, script[0], script[1:]...))
		})
	}
	runScenes(t, postgres)
	t.Run("random", func(t *testing.T) {
		t.Parallel()
		seed := fmt.Sprint(sweep.Seed(t) + 1) // Debian's PostgreSQL gets the seed itself
		runRandom(t, postgres, seed, cmp.Or(os.Getenv("CAPTURE_ROUNDS"), "3"))
	})
}

func TestTheTablesOfApplicationsEqualTheirSource(t *testing.T) { runOnBoth(t, "Applications") }

func TestTheTablesOfSampleDatabasesEqualTheirSource(t *testing.T) { runOnBoth(t, "Downloads") }

func runOnBoth(t *testing.T, class string) {
	for _, postgres := range []string{oldest, newest} {
		t.Run(postgres, func(t *testing.T) {
			t.Parallel()
			run(t, python(postgres, "capture_samples.py", class))
		})
	}
}
