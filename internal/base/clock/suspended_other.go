//go:build !linux && !darwin

package clock

import "time"

// suspendedTime is not known here. The next comparison corrects the time after a suspension.
func suspendedTime() time.Duration { return 0 }
