package capture

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
)

func TestPlannedShapesAreSavedOnlyWithMatchesAndWithinTheirLimit(t *testing.T) {
	excluding, err := newSelection(&definition{Tables: []string{"*"}, Exclude: []string{"orders.note"}})
	require.NoError(t, err)
	plan := func(chosen selection, tables uint32) (plannedShapes, bool) {
		planned := plannedShapes{}
		for oid := range tables {
			source := orders().Source
			source.OID = oid
			planned.add(newShape(source, pgsource.Publication{}, chosen, history{}))
		}
		return planned.toSave()
	}

	saved, isWhole := plan(selection{}, 10)
	require.True(t, isWhole)
	require.Nil(t, saved)

	saved, isWhole = plan(excluding, 1000)
	require.True(t, isWhole)
	require.Len(t, saved.matching(), 1000)

	saved, isWhole = plan(excluding, 10_000)
	require.False(t, isWhole)
	require.Len(t, saved, 10_000, "the tables still count as older than the capture")
	require.LessOrEqual(t, len(jobrecord.Encode(saved)), maxPlannedBytes)
}
