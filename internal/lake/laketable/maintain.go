package laketable

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowcast"
)

// Retained returns the first offset of a bucket that a log table keeps, and whether the bucket still exists. The offset
// is ignored for a primary-key table.
type Retained func(Bucket) (start int64, exists bool)

// Maintain writes the files that remove dropped buckets and trimmed rows, and that compact small files and deletes. It
// leaves compaction beyond [Policy.TargetFileBytes] to later calls, and does no I/O if there is nothing to do.
func (t *Table) Maintain(ctx context.Context, def Definition, retained Retained, policy Policy) ([]Change, error) {
	policy = policy.withDefaults()
	m := maintenance{Table: t, def: def, now: policy.Now().UnixMilli(), target: policy.TargetFileBytes, budget: 2 * policy.TargetFileBytes}
	var changes []Change
	for b := range t.metadata.offsets { // in random order, so that no bucket always misses the budget
		change := t.newChange(def, b)
		start, exists := retained(b)
		if !exists {
			change.Dropped = true
			for _, f := range t.files[b] {
				change.Removed = append(change.Removed, f.names()...)
			}
		} else if err := m.bucket(ctx, &change, start); err != nil {
			return nil, err
		}
		if !change.Empty() {
			changes = append(changes, change)
		}
	}
	return changes, nil
}

type maintenance struct {
	*Table
	def            Definition
	now            int64 // ms
	target, budget int64 // bytes
}

// candidate is a data file with the rows that are dead after a trim.
type candidate struct {
	*dataFile
	willBeDead int64
}

func (c candidate) liveBytes() int64 {
	return int64(float64(c.Bytes) * float64(c.Rows-c.willBeDead) / float64(c.Rows))
}

func (m *maintenance) bucket(ctx context.Context, change *Change, start int64) error {
	if m.def.keyed() {
		start = 0
	}
	change.To = max(change.To, start)
	change.SameRows = start <= m.Start(change.Bucket)
	var files []candidate
	for _, f := range m.files[change.Bucket] {
		if c := (candidate{f, max(f.dead, start-f.offset)}); c.willBeDead < f.Rows {
			files = append(files, c)
		} else {
			change.Removed = append(change.Removed, f.names()...)
		}
	}
	rewritten := map[*dataFile]bool{}
	for _, group := range m.plan(files) {
		if m.budget <= 0 {
			break
		}
		if err := m.rewrite(ctx, change, group); err != nil {
			return err
		}
		for _, f := range group {
			rewritten[f.dataFile] = true
		}
	}
	for _, f := range files {
		if rewritten[f.dataFile] {
			continue
		}
		if err := m.updateDeletes(ctx, change, f); err != nil {
			return err
		}
	}
	return nil
}

// plan returns the groups of files that are each to be rewritten as one.
func (m *maintenance) plan(files []candidate) (groups [][]candidate) {
	rule := dataRule(m.target)
	oldest := m.metadata.Snapshots[0].SequenceNumber
	rule.idle = !slices.ContainsFunc(files, func(f candidate) bool { return f.sequence > oldest })
	if m.def.keyed() { // any files can be merged, so put those of a size together
		slices.SortStableFunc(files, func(a, b candidate) int { return cmp.Compare(b.liveBytes(), a.liveBytes()) })
	}
	for len(files) > 0 {
		sizes := []int64{files[0].liveBytes()}
		for i := 1; i < min(len(files), maxMerged) && m.adjacent(files[i-1], files[i]); i++ {
			sizes = append(sizes, files[i].liveBytes())
		}
		count := rule.leading(sizes)
		if count == 0 && m.wasteful(files[0]) {
			count = 1
		}
		if count > 0 {
			groups = append(groups, files[:count])
		}
		files = files[max(count, 1):]
	}
	return groups
}

func (m *maintenance) adjacent(a, b candidate) bool {
	return a.Partition.equal(b.Partition) && (m.def.keyed() || a.end() == b.offset)
}

// wasteful reports whether a file is worth rewriting for its dead rows alone.
func (m *maintenance) wasteful(f candidate) bool {
	tiny := !m.def.keyed() && f.Bytes <= dataRule(m.target).floor
	due := len(f.deletes) > 0 && m.now-oldestDelete(f.deletes) >= purgeAfter.Milliseconds()
	return due || f.willBeDead > 0 && tiny || float64(f.willBeDead) >= maxDeadShare*float64(f.Rows)
}

// spend counts at least a fixed share for each file, which stands for its requests.
func (m *maintenance) spend(bytes int64) { m.budget -= max(bytes, m.target/512) }

func (m *maintenance) rewrite(ctx context.Context, change *Change, group []candidate) error {
	w, err := m.newDataWriter(m.def, change.Bucket, math.MaxInt64)
	if err != nil {
		return err
	}
	defer w.abort()
	for _, f := range group {
		copyRows := m.copyRetained
		if m.def.keyed() {
			copyRows = m.copyLive
		}
		if err := copyRows(ctx, w, f); err != nil {
			return err
		}
		m.spend(f.Bytes)
		change.Removed = append(change.Removed, f.names()...)
	}
	added, err := w.finish(ctx)
	change.Added = append(change.Added, added...)
	return err
}

// copyRetained copies the rows of a log table's file that are not trimmed.
func (m *maintenance) copyRetained(ctx context.Context, w *dataWriter, f candidate) error {
	s, err := m.openScan(ctx, m.def, f.dataFile, m.def.newest(), true)
	if err != nil {
		return err
	}
	s.seek(f.willBeDead)
	return s.each(ctx, func(rows scanned) error {
		if rows.position+rows.NumRows() <= f.willBeDead {
			return nil
		}
		rows = rows.slice(f.willBeDead, f.Rows)
		return w.write(ctx, rows.RecordBatch, m.def.newest().ID, f.offset+rows.position, rows.times)
	})
}

// copyLive copies the rows of a primary-key table's file that are not deleted.
func (m *maintenance) copyLive(ctx context.Context, w *dataWriter, f candidate) error {
	deleted := newRowSet(f.dataFile)
	if err := m.readDeletes(ctx, f.dataFile, f.deletes, deleted); err != nil {
		return err
	}
	s, err := m.openScan(ctx, m.def, f.dataFile, m.def.newest(), false)
	if err != nil {
		return err
	}
	return s.each(ctx, func(rows scanned) (err error) {
		var kept []int32
		for row := range rows.NumRows() {
			if !deleted.has(rows.position + row) {
				kept = append(kept, int32(row))
			}
		}
		if len(kept) == 0 {
			return nil
		}
		live := rows.RecordBatch
		if len(kept) < int(live.NumRows()) {
			if live, err = arrowcast.Take(live, kept); err != nil {
				return err
			}
		}
		return w.write(ctx, live, m.def.newest().ID, 0, nil)
	})
}

// updateDeletes marks the trimmed rows of a file that stays, and merges its delete files.
func (m *maintenance) updateDeletes(ctx context.Context, change *Change, f candidate) error {
	if f.willBeDead > f.dead {
		trimmed, err := m.writeDeletes(ctx, f.dataFile, func(yield func(int64) bool) {
			for position := f.dead; position < f.willBeDead; position++ {
				if !yield(position) {
					return
				}
			}
		}, m.now)
		if err != nil {
			return err
		}
		change.Added = append(change.Added, trimmed)
	}
	deletes := slices.SortedFunc(slices.Values(f.deletes), func(a, b *entry) int { return cmp.Compare(b.Rows, a.Rows) })
	for ; len(deletes) > 1 && m.budget > 0; deletes = deletes[1:] {
		sizes := make([]int64, min(len(deletes), maxMerged))
		for i := range sizes {
			sizes[i] = deletes[i].Rows
		}
		group := deletes[:deletesRule.leading(sizes)]
		if len(group) == 0 {
			continue
		}
		merged, err := m.mergeDeletes(ctx, f.dataFile, group)
		for _, d := range group {
			m.spend(d.Bytes)
			change.Removed = append(change.Removed, d.Name)
		}
		change.Added = append(change.Added, merged)
		return err
	}
	return nil
}
