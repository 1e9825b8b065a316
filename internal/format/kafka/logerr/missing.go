package logerr

import "errors"

// ErrSegmentMissing is the reason for which an index is quarantined if its segment has gone from the middle of a log.
var ErrSegmentMissing = errors.New("a segment is missing")
