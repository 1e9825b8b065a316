package flights

import (
	"cmp"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

// FILTER_COUNT sets the number of filters for each table.
func TestRandomFiltersEqualDuckDBThroughEveryInterface(t *testing.T) {
	w, seed := newWorkspace(t), fmt.Sprint(sweep.Seed(t))
	w.run(install.Python("tables/random_filters.py", "write", seed))
	require.NoError(t, w.Stop(t.Context())) // so that the statistics come from the disk
	require.NoError(t, w.Start(t.Context()))
	w.run(install.Python("tables/random_filters.py", "check", seed, cmp.Or(os.Getenv("FILTER_COUNT"), "30")))
}
