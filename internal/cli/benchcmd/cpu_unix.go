//go:build unix

package benchcmd

import (
	"syscall"
	"time"
)

// ownCPU returns the CPU seconds of this process so far.
func ownCPU() float64 {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		return 0
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano()).Seconds()
}
