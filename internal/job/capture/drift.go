package capture

import (
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
)

// drift is how a table may have come to differ from its source without a word in the stream.
type drift struct {
	// reason is empty if it has not.
	reason string
	// isTotal means that any row may be wrong. Otherwise passes mend it.
	isTotal bool
	passes  []pass
	// onlyAddsColumns means that it is total only because rows lack the values of new columns.
	onlyAddsColumns bool
	// rewritten has the relations whose new file may hide changes, and detached those that have left the table, even for a while.
	rewritten, detached []uint32
}

// driftBetween compares two results of the catalog.
func driftBetween(before, after *shape) drift {
	if reason := totalDrift(before, after); reason != "" {
		return drift{reason: reason, isTotal: true}
	}
	old, now := before.Source, after.Source
	d := partitionDrift(before, after)
	// PostgreSQL does not let a table become unlogged while a publication names it.
	if now.Membership == 0 && old.File != now.File && !hasKeptToast(old.Toast, now.Toast) {
		d.rewritten = append(d.rewritten, now.OID)
	}
	if old.KeyConstraint != now.KeyConstraint { // rows may have shared a key meanwhile
		d.reason = "its primary key was created again"
		d.passes = allPasses()
	}
	for _, c := range after.columns() {
		_, wasCaptured := before.column(c.Number)
		if !wasCaptured && (!hasOnlyNulls(before, after, c) || slices.Contains(namesOf(old.Columns), c.Name)) {
			d.reason = "the column " + c.Name + " is new"
			d.isTotal = true
			d.onlyAddsColumns = !isRewritten(old, now)
		}
	}
	return d
}

func partitionDrift(before, after *shape) (d drift) {
	known := map[uint32]pgsource.Partition{}
	for _, p := range before.Source.Partitions {
		known[p.OID] = p
	}
	for _, p := range after.Source.Partitions {
		old, existed := known[p.OID]
		if !existed || old.Attached != p.Attached {
			d.passes = append(d.passes, pass{Partition: p.OID})
			continue
		}
		delete(known, p.OID)
		if old.File != p.File && (after.ViaRoot || !hasKeptToast(old.Toast, p.Toast)) {
			d.rewritten = append(d.rewritten, p.OID)
		}
	}
	if len(known) > 0 {
		d.detached = slices.Sorted(maps.Keys(known))
		d.passes = append(d.passes, pass{IsSweep: true})
	}
	if len(d.passes) > 0 {
		d.reason = "its partitions have changed"
	}
	return d
}

// hasKeptToast proves that a relation has not been unlogged.
func hasKeptToast(before, after uint32) bool { return before != 0 && before == after }

// takeDrift starts the work that a drift calls for. horizon is from before the former shape was last seen in the catalog.
func (t *table) takeDrift(d drift, horizon pgsource.Horizon) {
	switch {
	case d.onlyAddsColumns && t.isCopying() && !t.Shape.Source.IsMultiset() && t.Repair.isReadingAll():
		t.Repair.rereadCompared()
		t.repairSome(d.reason, d.passes...)
	case d.isTotal:
		t.repairAll(d.reason)
	case d.reason != "":
		t.repairSome(d.reason, d.passes...)
	}
	for _, oid := range d.detached {
		t.Rewrites.forget(oid)
	}
	for _, oid := range d.rewritten {
		t.Rewrites.add(oid, horizon)
	}
}

// takesValuesInPlace reports whether a new column needs no rebuild for its values. In the first copy, readers have no complete table to lose.
func (t *tableState) takesValuesInPlace() bool {
	return t.isCopying() && t.Former == nil && t.Shape != nil && !t.Shape.Source.IsMultiset()
}

// totalDrift returns why any row may be wrong in the columns that stay, or "".
func totalDrift(before, after *shape) string {
	old, now := before.Source, after.Source
	isLost := func(text uint32) bool {
		_, found := slices.BinarySearch(now.Texts, text)
		return !found
	}
	switch {
	case old.OID != now.OID:
		return "another table has taken its source's name"
	case old.Membership != now.Membership || old.SchemaMembership != now.SchemaMembership || before.Stamp != after.Stamp:
		return "its publication has changed"
	case !slices.Equal(old.Key, now.Key):
		return "its key has changed"
	case slices.ContainsFunc(old.Texts, isLost):
		return "a type of its columns has changed"
	}
	for number := range before.Stored {
		if _, stays := after.Stored[number]; !stays && now.IsMultiset() {
			return "it has no key, and has lost a column"
		}
	}
	for _, c := range after.columns() {
		if reason := columnDrift(before, after, c); reason != "" {
			return "the column " + c.Name + " " + reason
		}
	}
	return ""
}

// columnDrift tells ALTER TYPE ... USING, which changes both a column's definition and a file, from a rename or a VACUUM FULL,
// which change only one of them.
func columnDrift(before, after *shape, c pgsource.Column) string {
	old, wasCaptured := before.column(c.Number)
	switch {
	case !wasCaptured:
	case !keepsValues(old, c):
		return "has another type"
	case old.Xmin != c.Xmin && isRewritten(before.Source, after.Source):
		return "may have been rewritten"
	case old.Name != c.Name && slices.Contains(namesOf(before.Source.Columns), c.Name): // older changes would go to the wrong column
		return "has the former name of another"
	}
	return ""
}

// keepsValues reports whether a column has the same values in a new type, unless its table was rewritten.
func keepsValues(old, now pgsource.Column) bool {
	if old.Type.Kind == pgvalue.Decimal && now.Type.Precision > old.Type.Precision {
		old.Type.Precision = now.Type.Precision
	}
	return old.Type == now.Type && (old.TypeOID == now.TypeOID || (isPlainText(old.TypeOID) && isPlainText(now.TypeOID)))
}

func isPlainText(typeOID uint32) bool {
	const text, varchar = 25, 1043
	return typeOID == text || typeOID == varchar
}

// hasOnlyNulls reports whether a column is new, and null in the rows that are older than it.
func hasOnlyNulls(before, after *shape, c pgsource.Column) bool {
	isNew := !slices.ContainsFunc(before.Source.Columns, func(old pgsource.Column) bool { return old.Number >= c.Number })
	return isNew && !c.HasMissing && !isRewritten(before.Source, after.Source)
}

func isRewritten(before, after *pgsource.Table) bool {
	files := map[uint32]uint32{}
	for _, p := range before.Partitions {
		files[p.OID] = p.File
	}
	return before.File != after.File || slices.ContainsFunc(after.Partitions, func(p pgsource.Partition) bool {
		file, existed := files[p.OID]
		return existed && file != p.File
	})
}
