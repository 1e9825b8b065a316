package laketable

import (
	"slices"
	"time"

	"github.com/tidemark-io/tidemark/internal/base/clock"
)

// IsAhead reports whether the table was committed by a clock that was far ahead of the policy's. No snapshot expires then, since the
// times of commits never decrease, until one is made with [Policy].AheadFor.
func (t *Table) IsAhead(policy Policy) bool {
	return time.UnixMilli(t.metadata.LastUpdatedMs).Sub(policy.withDefaults().Now()) > clock.MaxLead
}

// commitTime returns the time of the next commit in ms since 1970, and whether that sets the table's times back. That waits for the
// retention of snapshots: if it is the present clock that is wrong, they would all expire when it returns.
func (t *Table) commitTime(policy Policy) (ms int64, setsBack bool) {
	now := policy.Now().UnixMilli()
	if policy.AheadFor >= policy.SnapshotRetention && t.IsAhead(policy) {
		return now, true
	}
	return max(now, t.metadata.LastUpdatedMs+1), false
}

// setBack lowers the times that are later than the last update. Engines refuse a metadata file that has such times.
func (m *metadata) setBack() {
	m.Snapshots = slices.Clone(m.Snapshots)
	for i := range m.Snapshots {
		m.Snapshots[i].TimestampMs = min(m.Snapshots[i].TimestampMs, m.LastUpdatedMs)
	}
	m.MetadataLog = slices.Clone(m.MetadataLog)
	for i := range m.MetadataLog {
		m.MetadataLog[i].TimestampMs = min(m.MetadataLog[i].TimestampMs, m.LastUpdatedMs)
	}
}
