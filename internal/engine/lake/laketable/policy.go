package laketable

import (
	"cmp"
	"time"
)

const (
	defaultFileBytes       = 128 << 20
	defaultSortedFileBytes = 32 << 20
)

// Policy sets how a table is maintained. A field that is zero has its default.
type Policy struct {
	// SnapshotRetention is how long the files of a snapshot are kept after the next one was committed, and the snapshot
	// itself unless it is thinned. The default is an hour.
	SnapshotRetention time.Duration
	// MaxSnapshots is the most that are kept, however young. The default is no such bound.
	MaxSnapshots int
	// MaxChain is the most snapshots of a log table's history that are kept only for incremental readers. The default is 4,096.
	MaxChain int
	// Grace is how long a file stays after it was found to be unreferenced. The default is 10 minutes.
	Grace time.Duration
	// TargetFileBytes is the size that compaction aims at. The default is 128 MiB. One [Maintenance] rewrites
	// about twice as much. A sorted run has four times as much.
	TargetFileBytes int64
	// SortedFileBytes is the size of the files of a merged run. The default is only 32 MiB, since a lookup reads a whole footer.
	SortedFileBytes int64
	// Now is the clock.
	Now func() time.Time
	// MayExpire reports whether the clock can be trusted. While it cannot, nothing is removed for its age. The default is always.
	MayExpire func() bool
	// AheadFor is for how long the caller has seen [Table.IsAhead].
	AheadFor time.Duration
}

func (p Policy) withDefaults() Policy {
	p.SnapshotRetention = cmp.Or(p.SnapshotRetention, time.Hour)
	p.MaxChain = cmp.Or(p.MaxChain, 4096)
	p.Grace = cmp.Or(p.Grace, 10*time.Minute)
	p.TargetFileBytes = cmp.Or(p.TargetFileBytes, defaultFileBytes)
	p.SortedFileBytes = cmp.Or(p.SortedFileBytes, defaultSortedFileBytes)
	if p.Now == nil {
		p.Now = time.Now
	}
	return p
}

// IsExpiryPaused reports whether [Policy].MayExpire says no.
func (p Policy) IsExpiryPaused() bool { return p.MayExpire != nil && !p.MayExpire() }
