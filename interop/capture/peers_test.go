//go:build peers

package capture

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/bench/driver"
)

func TestEverySceneOnTheOldestAndTheNewestPostgreSQL(t *testing.T) {
	if _, err := os.Stat(cmp.Or(os.Getenv("CAPTURE_SAMPLES"), install.Path("capture-samples"))); err != nil {
		fmt.Println("SKIPPED: Pagila, AdventureWorks and Lemmy, which setup.sh could not download:", err)
	}
	for _, postgres := range []string{"postgresql-oldest", "postgresql-newest"} {
		t.Run(postgres, func(t *testing.T) {
			for _, script := range []string{"capture_scenes.py", "capture_faults.py", "capture_commands.py", "capture_samples.py"} {
				t.Run(script, func(t *testing.T) { run(t, python(postgres, script)) })
			}
			t.Run("random", func(t *testing.T) { runRandom(t, postgres, cmp.Or(os.Getenv("SEED"), "2"), "8") })
		})
	}
}

func BenchmarkCapture(b *testing.B) {
	for b.Loop() {
		require.NoError(b, driver.RunPython(b.Context(), install, binary, install.LakePython("capture_bench.py")))
	}
}
