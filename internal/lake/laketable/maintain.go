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
// [Policy.TargetFileBytes], and leaves the rest to the next one. It is not safe for concurrent use.
type Maintenance struct {
	// Outdated is nil, or a result of [Table.FilesWithDroppedColumns].
	Outdated map[string]bool

	table       *Table
	def         Definition
	arrangement arrangement
	nowMs       int64
	retention   time.Duration // of snapshots
	target      int64         // bytes
	budget      int64         // bytes
}

// NewMaintenance does no I/O.
func (t *Table) NewMaintenance(def Definition, policy Policy) *Maintenance {
	policy = policy.withDefaults()
	return &Maintenance{
		table: t, def: def, arrangement: def.arrangement(), nowMs: policy.Now().UnixMilli(), retention: policy.SnapshotRetention,
		target: policy.TargetFileBytes, budget: 2 * policy.TargetFileBytes,
	}
}

// Drop returns the change that removes a bucket which no longer exists.
func (m *Maintenance) Drop(b Bucket) Change {
	change := m.table.newChange(m.def, b)
	change.Dropped = true
	change.Removed = m.table.namesIn(b)
	return change
}

// candidate is a data file with the rows that are dead after a trim.
type candidate struct {
	file *dataFile
	dead int64
}

func (c candidate) liveBytes() int64 {
	return int64(float64(c.file.entry.bytes) * float64(c.file.entry.rows-c.dead) / float64(c.file.entry.rows))
}

// size is what a file counts as in a merge.
func (m *Maintenance) size(c candidate) int64 {
	return max(c.liveBytes(), m.arrangement.weigh(c.file.entry.rows-c.dead))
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
	var files []candidate
	for _, f := range m.table.files[b] {
		c := candidate{file: f, dead: max(f.dead, start-f.entry.offset)}
		if c.dead < f.entry.rows {
			files = append(files, c)
		} else {
			change.Removed = append(change.Removed, f.names()...)
		}
	}
	var failure error
	rewritten := map[*dataFile]bool{}
	for _, group := range m.plan(files, effort) {
		if m.budget <= 0 {
			break
		}
		added, err := m.table.rewriteFiles(ctx, m.def, b, group)
		if err != nil {
			failure = cmp.Or(failure, err)
			continue
		}
		change.Added = append(change.Added, added...)
		for _, c := range group {
			m.spend(max(c.file.entry.bytes, m.size(c)))
			rewritten[c.file] = true
			change.Removed = append(change.Removed, c.file.names()...)
		}
	}
	for _, c := range files {
		if rewritten[c.file] {
			continue
		}
		failure = cmp.Or(failure, m.markTrimmed(ctx, &change, c))
		if effort >= Compact {
			failure = cmp.Or(failure, m.compactDeletes(ctx, &change, c.file))
		}
	}
	return change, failure
}

// plan returns the groups of files that are each to be rewritten as one.
func (m *Maintenance) plan(files []candidate, effort Effort) (groups [][]candidate) {
	if effort == TrimOnly {
		return nil
	}
	rule := dataRule(m.target)
	rule.idle = m.idle(files)
	if m.def.keyed() { // any files can be merged, so put those of a size together
		slices.SortStableFunc(files, func(a, b candidate) int { return cmp.Compare(m.size(b), m.size(a)) })
	}
	for len(files) > 0 {
		sizes := []int64{m.size(files[0])}
		for i := 1; i < min(len(files), maxMerged) && m.adjacent(files[i-1].file, files[i].file); i++ {
			sizes = append(sizes, m.size(files[i]))
		}
		count := rule.leading(sizes)
		if count == 0 && (m.isOutdated(files[0].file.entry) || m.wasteful(files[0], effort)) {
			count = 1
		}
		if count > 0 {
			groups = append(groups, files[:count])
		}
		files = files[max(count, 1):]
	}
	return groups
}

// isOutdated reports whether a file is to be rewritten whatever its size and dead rows.
func (m *Maintenance) isOutdated(e *entry) bool {
	hasRefusedNames := e.sequence < m.table.metadata.rewriteBelow
	return hasRefusedNames || m.Outdated[e.name] || !m.arrangement.isMetBy(e)
}

// idle reports whether a bucket has got no file within the retention of snapshots.
func (m *Maintenance) idle(files []candidate) bool {
	snapshots := m.table.metadata.Snapshots
	oldest := snapshots[currentAt(snapshots, m.nowMs-m.retention.Milliseconds())].SequenceNumber
	return !slices.ContainsFunc(files, func(c candidate) bool { return c.file.entry.sequence > oldest })
}

func (m *Maintenance) adjacent(a, b *dataFile) bool {
	return a.entry.partition.equal(b.entry.partition) && (m.def.keyed() || a.end() == b.entry.offset)
}

// wasteful reports whether a file is worth rewriting for its dead rows alone.
func (m *Maintenance) wasteful(c candidate, effort Effort) bool {
	if c.dead == 0 {
		return false
	}
	// Rewriting a tiny file costs no more than a delete file. In a primary-key table it would also cost a new index.
	tiny := !m.def.keyed() && c.file.entry.bytes <= dataRule(m.target).floor
	overdue := len(c.file.deletes) > 0 && m.nowMs-oldestDelete(c.file.deletes) >= purgeAfter.Milliseconds()
	return effort == Purge || tiny || overdue || float64(c.dead) >= maxDeadShare*float64(c.file.entry.rows)
}

// spend counts at least a fixed share for each file, which stands for its requests.
func (m *Maintenance) spend(bytes int64) { m.budget -= max(bytes, m.target/512) }

// markTrimmed adds a delete file for the newly trimmed rows of a file that stays.
func (m *Maintenance) markTrimmed(ctx context.Context, change *Change, c candidate) error {
	if c.dead == c.file.dead {
		return nil
	}
	positions := func(yield func(int64) bool) {
		for position := c.file.dead; position < c.dead; position++ {
			if !yield(position) {
				return
			}
		}
	}
	if m.def.hasOffsets(c.file) {
		first := c.file.entry.offset
		scattered, err := m.table.positionsOf(ctx, m.def, c.file, Range{From: first + c.file.dead, To: first + c.dead})
		if err != nil {
			return err
		}
		positions = scattered.all
	}
	trimmed, err := m.table.writeDeletes(ctx, c.file, positions, m.nowMs)
	if err != nil {
		return err
	}
	change.Added = append(change.Added, trimmed)
	return nil
}

// compactDeletes merges the first group of a file's delete files that is due.
func (m *Maintenance) compactDeletes(ctx context.Context, change *Change, f *dataFile) error {
	deletes := slices.SortedFunc(slices.Values(f.deletes), func(a, b *entry) int { return cmp.Compare(b.rows, a.rows) })
	for ; len(deletes) > 1 && m.budget > 0; deletes = deletes[1:] {
		sizes := make([]int64, min(len(deletes), maxMerged))
		for i := range sizes {
			sizes[i] = deletes[i].rows
		}
		group := deletes[:deletesRule.leading(sizes)]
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
