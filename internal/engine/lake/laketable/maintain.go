package laketable

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// Effort is how much [Maintenance.Bucket] rewrites.
type Effort int

// The efforts. Each includes the ones before it.
const (
	// TrimOnly removes trimmed rows from the table. It reads no file, except for the offsets in a sorted one.
	TrimOnly Effort = iota
	// Compact merges small files, and rewrites those with many or old deleted rows, or without the sort order or Bloom filters.
	Compact
	// Purge rewrites every file that has a deleted row, or that [Maintenance.Outdated] names.
	Purge
)

// Maintenance writes the files of one commit that removes trimmed rows and compacts. It rewrites about twice
// [Policy.TargetFileBytes] or one sorted run, and leaves the rest to the next one. It is not safe for concurrent use.
type Maintenance struct {
	// Outdated is nil, or a result of [Table.FilesWithDroppedColumns].
	Outdated map[string]bool

	table       *Table
	def         Definition
	arrangement arrangement
	nowMs       int64
	retention   time.Duration // of snapshots
	target      int64         // bytes
	sortedFile  int64         // bytes
	budget      int64         // bytes
}

// NewMaintenance does no I/O.
func (t *Table) NewMaintenance(def Definition, policy Policy) *Maintenance {
	policy = policy.withDefaults()
	return &Maintenance{
		table: t, def: def, arrangement: def.arrangement(), nowMs: policy.Now().UnixMilli(), retention: policy.SnapshotRetention,
		target: policy.TargetFileBytes, sortedFile: policy.SortedFileBytes, budget: 2 * policy.TargetFileBytes,
	}
}

// Drop returns the change that removes a bucket which no longer exists.
func (m *Maintenance) Drop(b Bucket) Change {
	change := m.table.newChange(m.def, b)
	change.Dropped = true
	change.Removed = m.table.namesIn(b)
	return change
}

// candidate is a run with the rows that are dead after a trim.
type candidate struct {
	run  fileRun
	dead int64
}

func trimmedTo(r fileRun, start int64) candidate {
	return candidate{run: r, dead: max(r.dead, start-r.first.offset)}
}

// live returns the offsets that stay in a log table.
func (c candidate) live() Range {
	return Range{From: c.run.first.offset + c.dead, To: c.run.offsets().To}
}

func (c candidate) liveBytes() int64 {
	return int64(float64(c.run.bytes) * float64(c.run.rows-c.dead) / float64(c.run.rows))
}

// size is what a run counts as in a merge.
func (m *Maintenance) size(c candidate) int64 {
	return max(c.liveBytes(), m.arrangement.weigh(c.run.rows-c.dead))
}

func (m *Maintenance) inputs(group []candidate) []mergeInput {
	inputs := make([]mergeInput, len(group))
	for i, c := range group {
		inputs[i] = mergeInput{size: m.size(c), merges: c.run.first.run.merges}
	}
	return inputs
}

func (m *Maintenance) rule() mergeRule {
	if m.arrangement.sorts() {
		return sortedRule(m.target, m.def)
	}
	return dataRule(m.target)
}

// Bucket removes the rows of a log table's bucket below start, which a primary-key table ignores, and compacts. It does no I/O if
// there is nothing to do. The change is valid even with an error: it has the steps that succeeded, so that a file which cannot be
// read holds up only its own merge.
func (m *Maintenance) Bucket(ctx context.Context, b Bucket, start int64, effort Effort) (Change, error) {
	if m.def.keyed() {
		start = 0
	}
	change := m.table.newChange(m.def, b)
	change.To = max(change.To, start)
	change.SameRows = start <= m.table.Start(b)
	var runs []candidate
	for _, r := range runsOf(m.table.files[b]) {
		c := trimmedTo(r, start)
		if c.dead < r.rows {
			runs = append(runs, c)
		} else {
			change.Removed = append(change.Removed, r.names()...)
		}
	}
	var failure error
	rewritten := map[*entry]bool{}
	for _, group := range m.plan(runs, effort) {
		if m.budget <= 0 {
			break
		}
		shape := runShape{fileBytes: m.sortedFile, merges: m.rule().mergesAfter(m.inputs(group))}
		added, err := m.table.rewriteRuns(ctx, m.def, b, group, shape)
		if err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		change.Added = append(change.Added, added...)
		for _, c := range group {
			m.spend(max(c.run.bytes, m.size(c)))
			rewritten[c.run.first] = true
			change.Removed = append(change.Removed, c.run.names()...)
		}
	}
	for _, c := range runs {
		if rewritten[c.run.first] {
			continue
		}
		failure = cmp.Or(failure, m.markTrimmed(ctx, &change, c))
		if effort == TrimOnly {
			continue
		}
		for _, f := range c.run.files {
			failure = cmp.Or(failure, m.compactDeletes(ctx, &change, f))
		}
	}
	return change, failure
}

// plan returns the groups of runs that are each to be rewritten as one.
func (m *Maintenance) plan(runs []candidate, effort Effort) (groups [][]candidate) {
	if effort == TrimOnly {
		return nil
	}
	rule := m.rule()
	rule.idle = m.idle(runs)
	if m.def.keyed() { // any runs can be merged, so put those of a size together
		slices.SortStableFunc(runs, func(a, b candidate) int { return cmp.Compare(m.size(b), m.size(a)) })
	}
	for len(runs) > 0 {
		adjacent := 1
		for adjacent < min(len(runs), maxMerged) && m.adjacent(runs[adjacent-1].run, runs[adjacent].run) {
			adjacent++
		}
		count := rule.leading(m.inputs(runs[:adjacent]))
		if count == 0 && (m.isOutdated(runs[0].run.first) || m.wasteful(runs[0], effort)) {
			count = 1
		}
		if count > 0 {
			groups = append(groups, runs[:count])
		}
		runs = runs[max(count, 1):]
	}
	return groups
}

// isOutdated reports whether a file is to be rewritten whatever its size and dead rows.
func (m *Maintenance) isOutdated(e *entry) bool {
	hasRefusedNames := e.sequence < m.table.metadata.rewriteBelow
	return hasRefusedNames || m.Outdated[e.name] || !m.arrangement.isMetBy(e)
}

// idle reports whether a bucket has got no file within the retention of snapshots.
func (m *Maintenance) idle(runs []candidate) bool {
	snapshots := m.table.metadata.Snapshots
	oldest := snapshots[currentAt(snapshots, m.nowMs-m.retention.Milliseconds())].SequenceNumber
	return !slices.ContainsFunc(runs, func(c candidate) bool { return c.run.first.sequence > oldest })
}

func (m *Maintenance) adjacent(a, b fileRun) bool {
	return a.first.partition.equal(b.first.partition) && (m.def.keyed() || a.offsets().To == b.offsets().From)
}

// wasteful reports whether a run is worth rewriting for its dead rows alone.
func (m *Maintenance) wasteful(c candidate, effort Effort) bool {
	if c.dead == 0 {
		return false
	}
	// Rewriting a tiny file costs no more than a delete file. In a primary-key table it would also cost a new index.
	tiny := !m.def.keyed() && c.run.bytes <= dataRule(m.target).floor
	overdue := c.run.hasFile(func(f *dataFile) bool {
		return len(f.deletes) > 0 && m.nowMs-oldestDelete(f.deletes) >= purgeAfter.Milliseconds()
	})
	return effort == Purge || tiny || overdue || float64(c.dead) >= maxDeadShare*float64(c.run.rows)
}

// spend counts at least a fixed share for each file, which stands for its requests.
func (m *Maintenance) spend(bytes int64) { m.budget -= max(bytes, m.target/512) }

// markTrimmed adds delete files for the newly trimmed rows of a run that stays. It adds all or none, since only the lowest offsets
// of a run may be dead.
func (m *Maintenance) markTrimmed(ctx context.Context, change *Change, c candidate) error {
	trimmed := Range{From: c.run.live().From, To: c.live().From}
	if trimmed.Rows() == 0 {
		return nil
	}
	var added []File
	var found int64
	for _, f := range c.run.files {
		positions, count, err := m.table.positionsOf(ctx, m.def, f, trimmed)
		if err != nil {
			return err
		}
		if count == 0 {
			continue
		}
		deletes, err := m.table.writeDeletes(ctx, f, positions, m.nowMs)
		if err != nil {
			return err
		}
		added = append(added, deletes)
		found += count
	}
	if err := m.table.checkFound(c.run, found, trimmed); err != nil {
		return err
	}
	change.Added = append(change.Added, added...)
	return nil
}

// compactDeletes merges the first group of a file's delete files that is due.
func (m *Maintenance) compactDeletes(ctx context.Context, change *Change, f *dataFile) error {
	deletes := slices.SortedFunc(slices.Values(f.deletes), func(a, b *entry) int { return cmp.Compare(b.rows, a.rows) })
	for ; len(deletes) > 1 && m.budget > 0; deletes = deletes[1:] {
		inputs := make([]mergeInput, min(len(deletes), maxMerged))
		for i := range inputs {
			inputs[i].size = deletes[i].rows
		}
		group := deletes[:deletesRule.leading(inputs)]
		if len(group) == 0 {
			continue
		}
		merged, err := m.table.mergeDeletes(ctx, f, group)
		if err != nil {
			return err
		}
		for _, d := range group {
			m.spend(d.bytes)
			change.Removed = append(change.Removed, d.name)
		}
		change.Added = append(change.Added, merged)
		return nil
	}
	return nil
}
