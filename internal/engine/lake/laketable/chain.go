package laketable

import "maps"

// An incremental reader follows the parents of the newest snapshot, and reads the files that each append has added. At a parent that
// is gone it fails if it has not reached its starting snapshot. But if it reads from the beginning, it takes that gap for the
// beginning. So a log table with a history keeps its chain of parents whole, up to [Policy.MaxChain].
//
// A chain that grows longer is cut at a checkpoint: a snapshot that changes no row, but lists every file as added. Readers skip it,
// since its operation is "replace". The cut makes it an append without a parent, from which a reader gets every row once.

// checkpointProperty marks the summary of a checkpoint.
const checkpointProperty = "tidemark.checkpoint"

// checkpointsPerChain makes a cut shorten the chain by about a quarter.
const checkpointsPerChain = 4

func (d Definition) keepsChain() bool { return !d.keyed() && d.History > 0 }

func (s snapshot) isCheckpoint() bool { return s.Summary[checkpointProperty] != "" }

func (s snapshot) follows(previous snapshot) bool {
	return s.ParentID != nil && *s.ParentID == previous.ID
}

// NeedsCheckpoint reports whether a [Table.Commit] without changes is due, so that the chain of snapshots can be cut later.
func (t *Table) NeedsCheckpoint(def Definition, policy Policy) bool {
	snapshots := t.metadata.Snapshots
	if !def.keepsChain() || len(snapshots) == 0 {
		return false
	}
	last := len(snapshots) - 1
	first := last
	for first > 0 && !snapshots[first].isCheckpoint() && snapshots[first].follows(snapshots[first-1]) {
		first--
	}
	return last-first >= policy.withDefaults().MaxChain/checkpointsPerChain
}

// chainStart returns the position from which on no snapshot is to be thinned, and whether the chain is cut there. Only the snapshots
// that thinning would remove count toward the limit.
func chainStart(snapshots []snapshot, thinned func(i int) bool, limit int) (start int, cut bool) {
	checkpoint, spared := -1, 0
	for start = len(snapshots) - 1; start > 0 && snapshots[start].follows(snapshots[start-1]); start-- {
		if thinned(start) {
			spared++
		}
		if spared > limit && checkpoint >= 0 {
			return checkpoint, true
		}
		if snapshots[start].isCheckpoint() {
			checkpoint = start
		}
	}
	return start, false
}

// asRoot returns a snapshot that lists every file as added as the beginning of a chain. It has no parent, or a reader that starts
// there would get the earlier rows again.
func (s snapshot) asRoot() snapshot {
	s.ParentID = nil
	s.Summary = maps.Clone(s.Summary)
	s.Summary["operation"] = "append"
	for _, name := range []string{"data-files", "records", "files-size"} {
		s.Summary["added-"+name] = s.Summary["total-"+name]
	}
	for _, name := range []string{"deleted-data-files", "deleted-records", "removed-delete-files", "removed-position-deletes", "removed-files-size"} {
		delete(s.Summary, name)
	}
	return s
}

// abridged returns a snapshot with only as much of a summary as incremental readers use. Every commit writes all summaries.
func (s snapshot) abridged() snapshot {
	needed := []string{"operation", "added-data-files", "added-records"}
	if s.isCheckpoint() || len(s.Summary) <= len(needed) {
		return s
	}
	summary := map[string]string{}
	for _, name := range needed {
		if value, ok := s.Summary[name]; ok {
			summary[name] = value
		}
	}
	s.Summary = summary
	return s
}
