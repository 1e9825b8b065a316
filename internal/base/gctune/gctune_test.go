package gctune

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyLargeHeapsWithFewPointersAreCollectedSooner(t *testing.T) {
	const mib = 1 << 20
	require.Equal(t, 100, gcPercent(0, 0))
	require.Equal(t, 100, gcPercent(40*mib, mib))
	require.Equal(t, 100, gcPercent(1000*mib, 600*mib))
	require.Equal(t, 50, gcPercent(96*mib, mib))
	require.Equal(t, 40, gcPercent(1000*mib, 200*mib))
	require.Equal(t, minGCPercent, gcPercent(1000*mib, mib))
}
