package view

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemark-io/tidemark/internal/job/rebuild"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// An UPDATE, DELETE or MERGE replaces a log with another. A view that has outlived rows of it reads the old table to its end, applies the
// statement's difference, and goes on in the new table. With the plan add, a round applies one part of the difference. A view with the
// plan append is a log, so an heir copies it without the changed rows.
//
// The old table may have a row on which the query fails, and which the statement has corrected. So rounds pass over such rows of a
// replaced table or a difference, and count them. The view stops at the present table unless as many were removed as added.

// maxAppendDifference bounds the bytes of a difference that an heir follows, since each of its rounds holds all of that in memory.
const maxAppendDifference = 64 << 20

// statement is the change of a log that a view has to apply next.
type statement struct {
	// old is the table that it has replaced, and start the position in the new one after the copied rows.
	old   meta.TableID
	start position
	parts int
}

// differenceRead is the parts of a statement's difference that one round takes.
type differenceRead struct {
	old        meta.TableID
	first, end int
}

// takeStatement chooses the next part of a statement.
func (s situation) takeStatement(p *step, name string) {
	applied := s.last.DifferenceParts + 1
	p.difference = &differenceRead{old: s.statement.old, first: s.last.DifferenceParts, end: applied}
	p.hasChanges = true
	if applied < s.statement.parts {
		p.isPartial = true
		p.hidesSlices = true
		p.next.DifferenceParts = applied
		p.next.Sources[name] = s.last.Sources[name]
		return
	}
	p.next.DifferenceParts = 0
	p.next.Sources[name] = s.statement.start
}

// readDifference needs the creator's right to read the source with a name, as a ticket would.
func (w *worker) readDifference(ctx context.Context, source string, read differenceRead) (parts []rebuild.DifferencePart, _ error) {
	if err := w.o.Authorize(w.o.AsCreator(ctx, w.def.Creator), source, auth.Read); err != nil {
		return nil, err
	}
	for number := read.first; number < read.end; number++ {
		part, err := w.o.Rebuilds.DifferencePart(ctx, read.old, number)
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// note adds what a round has found.
func (c *checkpoint) note(result outcome) {
	c.Failing = max(c.Failing+result.Failing, 0)
	c.Unadjusted = slices.Compact(slices.Sorted(slices.Values(slices.Concat(c.Unadjusted, result.Unadjusted))))
}

func failingError(view string, rows int64) error {
	return invalid("its query fails on rows of its source: %d. It goes on once UPDATE or DELETE has corrected them. "+
		"To go on without them, run: tidemark view resume %s --skip-lost", rows, view)
}

// differenceNeeds implements [rebuild.DifferenceReader]. It includes the views whose log may lose its first rows before the swap.
func (rf *Refills) differenceNeeds(t *tablecatalog.Table) (needs *rebuild.DifferenceNeeds, _ error) {
	views, err := rf.definitions.dependents(t)
	expires := t.Options.RetentionMs > 0 || t.Options.RetentionBytes > 0
	for _, v := range views {
		outlives := rf.observer.outlives(v.def, v.checkpoint)
		if !rf.definitions.keepsExpired(v.def) || (!outlives && !expires) {
			continue
		}
		if needs == nil {
			needs = &rebuild.DifferenceNeeds{}
		}
		needs.Columns = append(needs.Columns, v.def.Planned.Columns[t.Name]...)
		if len(v.checkpoint.Sources) > 0 {
			needs.Started = append(needs.Started, v.def.table)
		}
		if outlives && v.def.Planned.Kind == protocol.PlanAppend {
			needs.MaxBytes = maxAppendDifference
		}
	}
	return needs, err
}

// checkFollowsStatement fails if a statement on a table would cost a view, or one that reads it, what it made of expired rows.
func (rf *Refills) checkFollowsStatement(ctx context.Context, t *tablecatalog.Table, v dependent) error {
	const loss = "which would lose what it made of rows that have expired"
	if rf.o.Meta.View().Level() < meta.LevelRelease0120 {
		return invalid("table %q is read by %s, %s; first upgrade all nodes", t.Name, rf.definitions.mention(ctx, v.name), loss)
	}
	if v.def.Planned.Kind != protocol.PlanAppend {
		return nil
	}
	readers, err := rf.definitions.viewsWith(func(d *definition) bool { return slices.Contains(d.Planned.Sources, v.name) })
	if err != nil {
		return err
	}
	for _, reader := range readers {
		if rf.observer.outlives(reader.def, reader.checkpoint) {
			return invalid("table %q is read through another view by %s, %s; drop it first, or let it read the table",
				t.Name, rf.definitions.mention(ctx, reader.name), loss)
		}
	}
	return nil
}

// describeKept adds to the result of a purge what a view that has caught up still has of deleted rows.
func describeKept(result *protocol.Purge, name string, d *definition, c checkpoint) {
	remedy := fmt.Sprintf("'tidemark view rebuild %s --allow-loss'", name)
	if len(c.Unadjusted) > 0 {
		result.Left = append(result.Left, fmt.Sprintf("view %q could not take deleted or updated rows out of its columns %q; "+
			"run %s, which discards its totals of expired rows, and purge again", name, c.Unadjusted, remedy))
	}
	switch {
	case !c.Outlives:
	case d.ChoseExpiry && d.Planned.Kind == protocol.PlanAdd:
		result.Notes = append(result.Notes, fmt.Sprintf("view %q keeps the groups and totals of rows that have expired or were trimmed; "+
			"to remove those too, run %s, and purge again", name, remedy))
	default:
		result.Left = append(result.Left, fmt.Sprintf("view %q keeps what it made of trimmed rows; run %s, and purge again", name, remedy))
	}
}
