//go:build linux || darwin

package clock

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspendedTime returns for how long the machine has been suspended since it was started. Go's monotonic clock lacks that time, so a
// laptop that wakes up would otherwise date its rows to when it fell asleep.
func suspendedTime() time.Duration {
	var with, without unix.Timespec
	if unix.ClockGettime(clockWithoutSuspend, &without) != nil || unix.ClockGettime(clockWithSuspend, &with) != nil {
		return 0
	}
	return time.Duration(with.Nano() - without.Nano())
}
