//go:build unix

package serverconf

import (
	"math"

	"golang.org/x/sys/unix"
)

// DescriptorLimit returns how many descriptors the process may have, 0 if unknown. Go has raised the soft limit to the
// hard one.
func DescriptorLimit() int64 {
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &r); err != nil {
		return 0
	}
	return int64(min(r.Cur, math.MaxInt32))
}
