package coordinator

// Idle consumers commit the same offsets every few seconds, and on object storage each append costs a request. Such a commit is
// therefore noted only in memory, until the offset's record is older than the renewal interval.

// renewalMs is how old a record may be for a repeated commit to go without a new one: an hour, or less with a short retention.
func (s *Shard) renewalMs() int64 { return min(3600*1000, s.config.RetentionMs/16) }

// repeat notes a commit that needs no records, and reports whether this is one. g may be nil.
func (s *Shard) repeat(g *group, records []OffsetRecord) bool {
	if g == nil {
		return false
	}
	for _, r := range records {
		o := g.offsets[r.Topic][r.Partition]
		if o == nil || s.unstable(g.id, r.Topic, r.Partition) { // only a later record wins over an open transaction
			return false
		}
		renewed := o.Offset
		renewed.CommitMs = r.Offset.CommitMs
		age := renewed.CommitMs - o.CommitMs
		if renewed != *r.Offset || age < 0 || age >= s.renewalMs() {
			return false
		}
		// With a leader epoch it is the position from before the rewind. Without one, the group may have read as far again.
		if o.LeaderEpoch < 0 && s.isRewound(r, o) {
			return false
		}
	}
	for _, r := range records {
		g.offsets[r.Topic][r.Partition].repeatedMs = r.Offset.CommitMs
	}
	return true
}

// assumeRepeats gives replayed offsets the latest commit that an earlier coordinator may have taken without a record, so that none
// expires early.
func (g *group) assumeRepeats() {
	for _, partitions := range g.offsets {
		for _, o := range partitions {
			o.repeatedMs = min(o.CommitMs+g.shard.renewalMs(), g.shard.wall())
		}
	}
}

// lastCommitMs is the time from which an offset's retention counts.
func (o *stored) lastCommitMs() int64 { return max(o.CommitMs, o.repeatedMs) }
