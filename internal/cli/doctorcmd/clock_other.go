//go:build !linux

package doctorcmd

import (
	"time"
)

// synchronized shows the clock: this system cannot be asked whether it is synchronized.
func synchronized(now time.Time) Finding {
	return Okay("clock", "%s", now.UTC().Format(time.RFC3339))
}
