package capture

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// Patterns match names, but users mean the data. So an exclusion stays with a relation that is renamed, passes between a table and its
// partitions, and passes to a table that takes the name or may be a copy.

// maxAliases bounds the other names of a table that a shape remembers.
const maxAliases = 16

// leftOutText follows the name of a table in the warning that it stays out.
const leftOutText = " is left out, since it may have rows of the excluded table "

// excludedTables is saved, so that a table stays out when it gets a name that no pattern excludes.
type excludedTables struct {
	// Identity identifies the database that has these OIDs.
	Identity string `json:"identity"`
	// Relations has the OIDs that are excluded under each name.
	Relations map[string][]uint32 `json:"relations,omitempty"`
	// Newest is the highest OID of a table when the capture was created. Only later tables can be taken for copies.
	Newest uint32 `json:"newest,omitempty"`
	// Warnings are about the tables that stay out under another name.
	Warnings []string `json:"warnings,omitempty"`
}

// excludedTable is a table that stays out, and the name that a pattern matches.
type excludedTable struct {
	table      pgsource.Listed
	excludedAs string
}

// chooseTables returns the tables to capture, and what is excluded now. A table that isCaptured stays so, unless its own name is excluded.
func (s selection) chooseTables(all *pgsource.Listing, before excludedTables, isCaptured func(pgsource.Relation) bool) (chosen []uint32, now excludedTables) {
	const maxWarnings = 10
	former := map[uint32]string{}
	for name, oids := range before.Relations {
		for _, oid := range oids {
			former[oid] = name
		}
	}
	now = excludedTables{Identity: before.Identity, Newest: before.Newest, Relations: map[string][]uint32{}}
	var originals []excludedTable // so far, which are the older tables
	for _, r := range all.Relations {
		names := []string{r.String(), former[r.OID]}
		for _, ancestor := range all.Ancestors(r.OID) {
			names = append(names, ancestor.String(), former[ancestor.OID])
		}
		at := slices.IndexFunc(names, func(name string) bool { return name != "" && s.excludeTables.match(name) })
		isPart := r.IsPartition || (r.IsChunk() && len(r.Parents) > 0 && !isCaptured(r.Relation))
		isWanted := !isPart && s.selects(r.Relation)
		if isWanted && at < 0 && r.OID > before.Newest && !isCaptured(r.Relation) {
			if i := slices.IndexFunc(originals, func(o excludedTable) bool { return mayBeCopy(r.Name, r.ColumnNames, o.table.Name, o.table.ColumnNames) }); i >= 0 {
				names, at = []string{originals[i].excludedAs}, 0
			}
		}
		switch {
		case isWanted && (at < 0 || isCaptured(r.Relation) || s.tables.names(r.String())):
			chosen = append(chosen, r.OID)
		case at >= 0:
			now.Relations[names[at]] = append(now.Relations[names[at]], r.OID)
			if !isPart {
				originals = append(originals, excludedTable{table: r, excludedAs: names[at]})
			}
			if isWanted && len(now.Warnings) < maxWarnings {
				now.Warnings = append(now.Warnings, r.String()+leftOutText+names[at]+"; to take it, name it with --add --tables")
			}
		}
	}
	if len(jobrecord.Encode(now)) > maxSaveBytes {
		maps.DeleteFunc(now.Relations, func(_ string, oids []uint32) bool { return len(oids) == 1 && former[oids[0]] == "" })
		now.Warnings = append(now.Warnings, "too many tables are excluded to remember them all, so one that is renamed may be captured")
	}
	return chosen, now
}

// outdates reports whether a warning of [selection.chooseTables] is about a table that this selection takes by name.
func (s selection) outdates(warning string) bool {
	table, _, isLeftOut := strings.Cut(warning, leftOutText)
	return isLeftOut && s.tables.names(table)
}

// chooseFirst is [selection.chooseTables] for a capture that has yet to begin.
func (s selection) chooseFirst(all *pgsource.Listing) (chosen []uint32, excluded excludedTables) {
	if len(all.Relations) > 0 {
		excluded.Newest = all.Relations[len(all.Relations)-1].OID
	}
	return s.chooseTables(all, excluded, func(pgsource.Relation) bool { return false })
}

// lineage has the other names under which patterns apply to a source's table.
type lineage struct {
	tables []string
	// columns has SCHEMA.TABLE.COLUMN by the numbers of the table's columns.
	columns map[int16][]string
}

// knownShapes finds the shapes in which patterns have matched, also those of removed and stopped tables.
type knownShapes struct {
	all []*shape
	// byRelation is by the OIDs of tables and their partitions.
	byRelation map[uint32][]*shape
}

func knownShapesOf(tables map[string]*table, planned plannedShapes) knownShapes {
	k := knownShapes{byRelation: map[uint32][]*shape{}}
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		k.add(tables[name].latest())
	}
	for _, known := range planned.matching() {
		k.add(known)
	}
	return k
}

// add ignores a shape that is nil or has no matches.
func (k *knownShapes) add(known *shape) {
	if known == nil || !known.hasMatches() {
		return
	}
	k.all = append(k.all, known)
	for _, oid := range known.Source.OIDs() {
		k.byRelation[oid] = append(k.byRelation[oid], known)
	}
}

func (s *shape) hasMatches() bool { return len(s.Matched)+len(s.Aliases) > 0 }

// latest returns the shape with the newest matches of patterns, or nil.
func (t *tableState) latest() *shape { return cmp.Or(t.Seen, t.Shape) }

// noteSeen remembers the matches of a shape that the table may not get for a long time.
func (t *tableState) noteSeen(next *shape) {
	t.Seen = nil
	if t.Shape == nil && !next.hasMatches() {
		return
	}
	if t.Shape == nil || t.Shape.Source.OID != next.Source.OID || !maps.Equal(t.Shape.Matched, next.Matched) || !slices.Equal(t.Shape.Aliases, next.Aliases) {
		t.Seen = next
	}
}

// lineageOf takes the state of the table with the source's name, which is nil if there is none yet.
func (k knownShapes) lineageOf(source *pgsource.Table, all *pgsource.Listing, t *tableState) lineage {
	l := lineage{columns: map[int16][]string{}}
	var related []*shape
	if t != nil && t.latest() != nil {
		related = append(related, t.latest())
	}
	for _, oid := range source.OIDs() {
		for _, known := range k.byRelation[oid] {
			if !slices.Contains(related, known) {
				related = append(related, known)
			}
		}
	}
	for _, known := range related {
		l.tables = append(append(l.tables, known.Aliases...), known.Source.String())
		l.inherit(source, known)
	}
	for _, r := range slices.Concat(all.Ancestors(source.OID), all.Descendants(source.OID)) {
		l.tables = append(l.tables, r.String())
	}
	if t != nil {
		return l
	}
	for _, known := range k.all {
		if resembles(source, known.Source) {
			l.inherit(source, known.withoutStored())
		}
	}
	return l
}

// inherit follows columns by their names and, within one relation, by their numbers.
func (l *lineage) inherit(source *pgsource.Table, known *shape) {
	for _, old := range known.Source.Columns {
		name := known.Matched[old.Number]
		for _, c := range source.Columns {
			isSame := known.Source.OID == source.OID && c.Number == old.Number
			switch {
			case name != "" && (isSame || c.Name == old.Name):
				l.columns[c.Number] = append(l.columns[c.Number], name)
			case isSame && c.Name != old.Name: // a pattern for the former name may be newer than the shape
				l.columns[c.Number] = append(l.columns[c.Number], known.Source.String()+"."+old.Name)
			}
		}
	}
}

// resembles reports whether a new table may be a copy of another, or a partition that was detached before the capture saw it.
func resembles(source, other *pgsource.Table) bool {
	own := slices.DeleteFunc(slices.Clone(other.Columns), pgsource.Column.IsAdded)
	return mayBeCopy(source.Name, namesOf(source.Columns), other.Name, namesOf(own))
}

// mayBeCopy reports whether a table's name contains that of an original, or it has all of that one's columns.
func mayBeCopy(name string, columns []string, original string, originalColumns []string) bool {
	isLacking := func(column string) bool { return !slices.Contains(columns, column) }
	return strings.Contains(name, original) || (len(originalColumns) > 0 && !slices.ContainsFunc(originalColumns, isLacking))
}

// withoutStored returns a copy with only the matches of the columns that are left out.
func (s *shape) withoutStored() *shape {
	matched := maps.Clone(s.Matched)
	for number := range s.Stored {
		delete(matched, number)
	}
	return &shape{Source: s.Source, Matched: matched}
}

// aliases returns the other names of a table for which there are patterns of columns.
func (s selection) aliases(source *pgsource.Table, l lineage) (aliases []string) {
	for _, name := range l.tables {
		isNew := name != source.String() && !slices.Contains(aliases, name)
		if isNew && len(aliases) < maxAliases && s.adds(name, source) {
			aliases = append(aliases, name)
		}
	}
	return aliases
}

// adds reports whether a pattern of columns is for the table with a name, and not for source itself.
func (s selection) adds(name string, source *pgsource.Table) bool {
	return slices.ContainsFunc(slices.Concat(s.excludeFrom, s.columnsFrom), func(p pattern) bool {
		return p.MatchString(name) && !p.MatchString(source.String())
	})
}

// leavesOut takes SCHEMA.TABLE.COLUMN, and the length of its first two parts.
func (s selection) leavesOut(name string, tableLength int) bool {
	return s.exclude.match(name) || (s.columnsFrom.match(name[:tableLength]) && !s.columns.match(name))
}

// exclusionOf returns the name under which a column is left out, or "". Naming it in the patterns of columns ends any doubt.
func (s selection) exclusionOf(source *pgsource.Table, c pgsource.Column, aliases []string, l lineage) string {
	own := source.String() + "." + c.Name
	switch {
	case s.leavesOut(own, len(source.String())):
		return own
	case s.columns.names(own):
		return ""
	}
	for _, name := range l.columns[c.Number] {
		if s.leavesOut(name, strings.LastIndexByte(name, '.')) {
			return name
		}
	}
	for _, table := range aliases {
		if name := table + "." + c.Name; s.leavesOut(name, len(table)) {
			return name
		}
	}
	return ""
}

// unmatched finds misspelt patterns, which would let through what was meant to stay out. A column without * must exist, since other
// patterns may be meant for later tables and columns.
func (s selection) unmatched(catalog *pgsource.Catalog) (problems []protocol.CaptureProblem, warnings []string) {
	for i, p := range slices.Concat(s.typed, s.exclude, s.columns, s.text) {
		isTyped := i < len(s.typed)
		matches := slices.ContainsFunc(catalog.Tables, func(t *pgsource.Table) bool {
			return slices.ContainsFunc(t.Columns, func(c pgsource.Column) bool {
				return (c.IsNumeric || !isTyped) && p.MatchString(t.String()+"."+c.Name)
			})
		})
		text := fmt.Sprintf("no captured table has the column %s; names are case-sensitive", p.text)
		if isTyped {
			text += ", and --type is for columns of the type numeric"
		}
		switch {
		case matches:
		case p.isExact:
			problems = append(problems, protocol.CaptureProblem{Text: text})
		default:
			warnings = append(warnings, text)
		}
	}
	for _, p := range slices.Concat(s.tables, s.excludeTables) {
		if !slices.ContainsFunc(catalog.Listing.Relations, func(r pgsource.Listed) bool { return !r.IsPartition && p.MatchString(r.String()) }) {
			warnings = append(warnings, fmt.Sprintf("no table matches %s yet; names are case-sensitive, and a partition goes with its table", p.text))
		}
	}
	return problems, warnings
}
