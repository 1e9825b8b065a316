package flights

import (
	"cmp"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// FILTER_SEED and FILTER_COUNT choose other tables and more filters for each.
func TestRandomFiltersEqualDuckDBThroughEveryInterface(t *testing.T) {
	w, seed := newWorkspace(t), cmp.Or(os.Getenv("FILTER_SEED"), "1")
	w.run(install.Python("random_filters.py", "write", seed))
	require.NoError(t, w.Stop(t.Context())) // so that the statistics come from the disk
	require.NoError(t, w.Start(t.Context()))
	w.run(install.Python("random_filters.py", "check", seed, cmp.Or(os.Getenv("FILTER_COUNT"), "30")))
}
