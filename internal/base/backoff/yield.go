package backoff

import (
	"runtime"
	"time"
)

// YieldPause leaves background work about 200 MiB/s, if it sleeps that long after each 256 KiB.
const YieldPause = time.Millisecond

// Yield lets requests go first, between two steps of background work that would otherwise keep its core for 10 ms at a time.
// If others wait for the disk, it also sleeps for the given pause, and at most for [YieldPause].
func Yield(isDiskContended bool, pause time.Duration) {
	runtime.Gosched()
	if isDiskContended {
		time.Sleep(min(pause, YieldPause))
	}
}
