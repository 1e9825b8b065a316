package laketable

import (
	"slices"
	"time"
)

// recentSnapshots is the number of the newest snapshots that are not thinned. Every commit rewrites the list of all snapshots,
// and every engine loads it.
const recentSnapshots = 128

// keptSnapshots returns the snapshots that stay at a time, oldest first. A snapshot expires once it has been replaced for the
// retention or the table's history, whichever is longer. Until then it is kept if it is one of the newest within the retention,
// or the last of its hour, or within an hour and the retention the last of its minute, or part of the chain that
// incremental readers follow.
//
// The oldest is not thinned, so a snapshot that was thinned lay between two that are kept. [Sweeper] relies on this.
func keptSnapshots(snapshots []snapshot, nowMs int64, def Definition, policy Policy) []snapshot {
	if policy.MaxSnapshots > 0 {
		snapshots = snapshots[max(len(snapshots)-policy.MaxSnapshots, 0):]
	}
	if len(snapshots) == 0 {
		return nil
	}
	if policy.IsExpiryPaused() {
		nowMs = snapshots[0].TimestampMs // when none was old
	}
	snapshots = snapshots[currentAt(snapshots, nowMs-max(def.History, policy.SnapshotRetention).Milliseconds()):]
	thinned := func(i int) bool {
		newer := len(snapshots) - 1 - i
		return i > 0 && newer > 0 && !survivesThinning(snapshots[i], snapshots[i+1], newer, nowMs, policy)
	}
	chain, cut := len(snapshots), false
	if def.keepsChain() {
		chain, cut = chainStart(snapshots, thinned, policy.MaxChain)
	}
	kept := make([]snapshot, 0, len(snapshots))
	for i, s := range snapshots {
		switch {
		case i == chain && cut:
			kept = append(kept, s.asRoot())
		case !thinned(i):
			kept = append(kept, s)
		case i >= chain:
			kept = append(kept, s.abridged())
		}
	}
	return kept
}

func survivesThinning(s, next snapshot, newer int, nowMs int64, policy Policy) bool {
	replacedMs := nowMs - next.TimestampMs
	retained := replacedMs < policy.SnapshotRetention.Milliseconds()
	period := time.Hour
	switch {
	case retained && newer < recentSnapshots:
		return true
	case retained && replacedMs < time.Hour.Milliseconds():
		period = time.Minute
	}
	return s.TimestampMs/period.Milliseconds() != next.TimestampMs/period.Milliseconds()
}

// currentAt returns the position of the snapshot that was current at a time in ms, or 0 if all are newer.
func currentAt(snapshots []snapshot, ms int64) int {
	newer := slices.IndexFunc(snapshots, func(s snapshot) bool { return s.TimestampMs > ms })
	if newer < 0 {
		return len(snapshots) - 1
	}
	return max(newer-1, 0)
}
