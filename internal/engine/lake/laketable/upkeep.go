package laketable

import "time"

// NextUpkeep returns the first time after another at which [Table.Commit] or a [Maintenance] may get work only because time has
// passed. It returns false if there is none.
func (t *Table) NextUpkeep(def Definition, policy Policy, after time.Time) (next time.Time, exists bool) {
	policy = policy.withDefaults()
	consider := func(ms int64, age time.Duration) {
		at := time.UnixMilli(ms).Add(age)
		if at.After(after) && (!exists || at.Before(next)) {
			next, exists = at, true
		}
	}
	recalling := map[int64]bool{} // by the id of a snapshot
	for _, m := range t.manifests {
		if m.file.DeletedDataFiles() > 0 {
			recalling[m.file.SnapshotID()] = true
		}
	}
	for i, s := range t.metadata.Snapshots {
		if recalling[s.ID] {
			consider(s.TimestampMs, policy.Grace)
		}
		if i > 0 { // the one before it is thinned, or expires
			consider(s.TimestampMs, min(time.Hour, policy.SnapshotRetention))
			consider(s.TimestampMs, policy.SnapshotRetention)
			consider(s.TimestampMs, max(def.History, policy.SnapshotRetention))
		}
	}
	for _, files := range t.files {
		for _, f := range files {
			if len(f.deletes) > 0 {
				consider(oldestDelete(f.deletes), purgeAfter)
			}
		}
	}
	return next, exists
}
