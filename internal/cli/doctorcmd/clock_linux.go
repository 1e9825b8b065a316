package doctorcmd

import (
	"time"

	"golang.org/x/sys/unix"
)

// synchronized asks the kernel whether the clock is synchronized.
func synchronized(now time.Time) Finding {
	const unsynchronized = 0x40 // STA_UNSYNC
	shown := now.UTC().Format(time.RFC3339)
	var t unix.Timex
	if _, err := unix.Adjtimex(&t); err != nil {
		return Okay("clock", "%s; the kernel does not say whether it is synchronized", shown)
	}
	if t.Status&unsynchronized != 0 {
		return warn("clock", "%s; not synchronized: run an NTP client", shown)
	}
	return Okay("clock", "%s, synchronized by NTP", shown)
}
