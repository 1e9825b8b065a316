package capture

import (
	"slices"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
)

// drift is how a table may have come to differ from its source without a word in the stream.
type drift struct {
	// reason is empty if it has not.
	reason string
	// isTotal means that any row may be wrong. Otherwise passes mend it.
	isTotal bool
	passes  []pass
}

// driftBetween compares two results of the catalog.
func driftBetween(before, after *shape) drift {
	if reason := totalDrift(before, after); reason != "" {
		return drift{reason: reason, isTotal: true}
	}
	d := drift{}
	known := map[uint32]pgsource.Partition{}
	for _, p := range before.Source.Partitions {
		known[p.OID] = p
	}
	hasLostRows := false
	for _, p := range after.Source.Partitions {
		old, existed := known[p.OID]
		delete(known, p.OID)
		if !existed || old.Attached != p.Attached {
			d.passes = append(d.passes, pass{Partition: p.OID})
		}
		// Through the root, a truncated partition is silent, and looks like one that was vacuumed.
		hasLostRows = hasLostRows || (existed && (old.Attached != p.Attached || (after.ViaRoot && old.File != p.File)))
	}
	if hasLostRows || len(known) > 0 {
		d.passes = append(d.passes, pass{IsSweep: true})
	}
	if len(d.passes) > 0 {
		d.reason = "its partitions have changed"
	}
	// The catalog does not show whether a new label has had another name, under which the stream has sent it.
	if len(after.Source.Texts) > len(before.Source.Texts) {
		return drift{reason: "a type of its columns has a new label", passes: allPasses()}
	}
	return d
}

// totalDrift returns why any row may be wrong, or "".
func totalDrift(before, after *shape) string {
	old, now := before.Source, after.Source
	isLost := func(text uint32) bool {
		_, found := slices.BinarySearch(now.Texts, text)
		return !found
	}
	switch {
	case old.OID != now.OID:
		return "another table has taken its source's name"
	case old.Membership != now.Membership || before.Stamp != after.Stamp:
		return "its publication has changed"
	case !slices.Equal(old.Key, now.Key):
		return "its key has changed"
	case slices.ContainsFunc(old.Texts, isLost):
		return "a type of its columns has changed"
	case now.Membership == 0 && old.File != now.File: // a publication of all tables omits one while it is unlogged
		return "its source was rewritten"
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
	if !wasCaptured {
		isNew := c.Number > before.Source.Columns[len(before.Source.Columns)-1].Number
		hasOnlyNulls := isNew && !c.HasMissing && !after.Source.IsPartitioned && before.Source.File == after.Source.File
		if hasOnlyNulls && !slices.Contains(namesOf(before.Source.Columns), c.Name) {
			return ""
		}
		return "is new"
	}
	switch {
	case old.TypeOID != c.TypeOID || old.Type != c.Type:
		return "has another type"
	case old.Xmin != c.Xmin && isRewritten(before.Source, after.Source):
		return "may have been rewritten"
	case old.Name != c.Name && slices.Contains(namesOf(before.Source.Columns), c.Name): // older changes would go to the wrong column
		return "has the former name of another"
	}
	return ""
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
