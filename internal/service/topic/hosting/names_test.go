package hosting

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNamesThatShareALockAreLockedTogether(t *testing.T) {
	var names nameLocks
	unlock := names.lockAll([]string{"Orders", "other", "orders", "orders"})
	require.Len(t, names.held, 2)
	unlock()
	require.Empty(t, names.held)
}
