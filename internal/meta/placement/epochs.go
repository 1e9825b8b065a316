package placement

import "github.com/tidemark-io/tidemark/internal/meta"

// minEpochGap is far more than the leader changes between a backup of the metadata and its restore.
const minEpochGap = 1000

// EpochGap returns how many leader epochs to skip when a replica that was not heard may have used the next ones, under
// metadata that was lost since. Two logs with different records in one epoch would pass for equal. The gap varies, so that
// it does not repeat one of the lost metadata.
func EpochGap(view *meta.State) uint32 {
	return minEpochGap + uint32(view.ClockMs()%minEpochGap)
}

// ElectionGap returns how many leader epochs the change from a to next skips: [EpochGap] if it elects a leader by comparing
// the logs of only some replicas.
func ElectionGap(view *meta.State, a, next meta.Assignment) uint32 {
	compared := next.Leader >= 0 && next.Verified > a.Verified && len(a.Replicas) > 1
	if compared && len(logEnds(view, a, a.Replicas)) < len(a.Replicas) {
		return EpochGap(view)
	}
	return 0
}

// EpochsBehind returns how many leader epochs to skip so that the next one is above that of a log.
func EpochsBehind(current, ofLog int32) uint32 {
	return uint32(max(ofLog-current, 0))
}
