package tablethost

import "golang.org/x/time/rate"

// SnapshotRate is the limit that the host's tablets share.
func (h *Host) SnapshotRate() *rate.Limiter { return h.opener.snapshotRate }
