package grpcauth

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

type closeFlag bool

func (c *closeFlag) Close() error {
	*c = true
	return nil
}

func TestOnlyTheOldestConnectionsWithoutALoginAreClosed(t *testing.T) {
	var pending pendingLogins
	closed := make([]closeFlag, maxPendingLogins+3)
	for i := range closed {
		if loggedIn := pending.add(&closed[i]); i == 1 {
			loggedIn()
		}
	}
	require.Equal(t, []closeFlag{true, false, true}, closed[:3])
	require.False(t, slices.Contains(closed[3:], true))
}
