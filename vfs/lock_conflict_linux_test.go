package vfs

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARefusedRecordLockIsToldFromOneThatIsHeld(t *testing.T) {
	for name, c := range map[string]struct {
		conflictsWithFlock, isHeld, isAlwaysRefused bool
		want                                        error
	}{
		"free":                    {},
		"held":                    {isHeld: true, want: syscall.EACCES},
		"on SMB":                  {conflictsWithFlock: true},
		"held on SMB":             {conflictsWithFlock: true, isHeld: true, want: syscall.EACCES},
		"refused without a cause": {isAlwaysRefused: true, want: syscall.ENOLCK},
	} {
		hasFlock := true
		lock := func() error {
			if c.isHeld || c.isAlwaysRefused || (c.conflictsWithFlock && hasFlock) {
				return syscall.EACCES
			}
			return nil
		}
		dropFlock := func() error {
			hasFlock = false
			return nil
		}
		require.Equal(t, c.want, settleRecordLock(lock, dropFlock, func() bool { return c.isHeld }), name)
	}
}
