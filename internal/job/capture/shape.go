package capture

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/format/table/softdelete"
	"github.com/tidemark-io/tidemark/internal/job/capture/pgsource"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// shape is a source's table, and what the capture makes of it. It does not change once it is made.
type shape struct {
	Source *pgsource.Table `json:"source"`
	// Stored has the types of the columns that are captured, by their numbers.
	Stored map[int16]pgvalue.Type `json:"stored"`
	// Matched has the names under which columns matched a pattern, so that renaming an excluded column does not expose it.
	Matched map[int16]string `json:"matched,omitempty"`
	// Aliases are former names of the table, and those of related ones, whose patterns of columns apply to it.
	Aliases []string `json:"aliases,omitempty"`
	// Stamp and ViaRoot describe the publication.
	Stamp   string `json:"stamp"`
	ViaRoot bool   `json:"via_root,omitempty"`
}

// history is what a capture knows of a source's table from before. It may be zero.
type history struct {
	lineage lineage
	// stored is the shape that the table has, or nil.
	stored *shape
	digits map[int16]pgvalue.Digits
}

// newShape applies the patterns.
func newShape(source *pgsource.Table, publication pgsource.Publication, s selection, h history) *shape {
	made := &shape{
		Source: source, Stored: map[int16]pgvalue.Type{}, Matched: map[int16]string{}, Aliases: s.aliases(source, h.lineage),
		Stamp: publication.Stamp, ViaRoot: publication.ViaRoot,
	}
	for _, c := range source.Columns {
		names := append([]string{source.String() + "." + c.Name}, h.lineage.columns[c.Number]...)
		excluded := s.exclusionOf(source, c, made.Aliases, h.lineage)
		text := slices.IndexFunc(names, s.text.match)
		typed := slices.IndexFunc(names, s.typed.match)
		switch {
		case c.IsAdded():
			made.Stored[c.Number] = c.Type
		case excluded != "":
			made.Matched[c.Number] = excluded
		case c.IsGenerated, isWithheld(source, c):
		case text >= 0:
			made.Matched[c.Number] = names[text]
			made.Stored[c.Number] = pgvalue.Type{}
		case typed >= 0 && c.IsNumeric:
			made.Matched[c.Number] = names[typed]
			made.Stored[c.Number] = s.types[s.typed.index(names[typed])]
		case slices.Contains(source.Key, c.Number):
			made.Stored[c.Number] = c.Type.AsKey()
		case made.isOpenNumber(c):
			made.Stored[c.Number] = h.numberType(source, c)
		default:
			made.Stored[c.Number] = c.Type
		}
	}
	return made
}

// isWithheld reports whether the source keeps a column from the capture. Without any grant, it keeps the whole table instead.
func isWithheld(source *pgsource.Table, c pgsource.Column) bool {
	return c.IsUnlisted || (c.IsDenied && source.MaySelectAny())
}

// notes says what a user may not expect of the columns.
func (s *shape) notes() (notes []string) {
	var inherited, withheld []string
	for _, c := range s.Source.Columns {
		_, isCaptured := s.Stored[c.Number]
		if name := s.Matched[c.Number]; !isCaptured && name != "" && name != s.Source.String()+"."+c.Name {
			inherited = append(inherited, fmt.Sprintf("%s may have the values of %s", c.Name, name))
		}
		if isWithheld(s.Source, c) && !c.IsGenerated && s.Matched[c.Number] == "" {
			withheld = append(withheld, c.Name)
		}
	}
	if withheld != nil {
		notes = append(notes, "the source's grants or its publication leave out: "+strings.Join(withheld, ", "))
	}
	if inherited != nil {
		notes = append(notes, strings.Join(inherited, ", ")+"; such a column stays out unless --columns names it")
	}
	if note := s.textNumbersNote(); note != "" {
		notes = append(notes, note)
	}
	return notes
}

// columns returns the captured columns, with the types in which they are stored.
func (s *shape) columns() (columns []pgsource.Column) {
	for _, c := range s.Source.Columns {
		if stored, isCaptured := s.Stored[c.Number]; isCaptured {
			c.Type = stored
			columns = append(columns, c)
		}
	}
	return columns
}

// column returns a captured column.
func (s *shape) column(number int16) (c pgsource.Column, found bool) {
	stored, isCaptured := s.Stored[number]
	if !isCaptured {
		return c, false
	}
	c = s.Source.Columns[slices.IndexFunc(s.Source.Columns, func(c pgsource.Column) bool { return c.Number == number })]
	c.Type = stored
	return c, true
}

// key returns the columns of the key, which must be captured.
func (s *shape) key() (key []pgsource.Column) {
	for _, number := range s.Source.Key {
		c, _ := s.column(number)
		key = append(key, c)
	}
	return key
}

// bucketKey returns the one that the table must have, or nil if any will do.
func (s *shape) bucketKey() []string {
	if s.Source.IsMultiset() {
		return []string{pgsource.HashColumnName}
	}
	return nil
}

func namesOf(columns []pgsource.Column) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name
	}
	return names
}

func (s *shape) leftOut() (names []string) {
	for _, c := range s.Source.Columns {
		if _, isCaptured := s.Stored[c.Number]; !isCaptured {
			names = append(names, c.Name)
		}
	}
	return names
}

// fields returns the columns of the table. Only the key takes no null: a row may be stored before all its values are known.
func (s *shape) fields(softDeletes bool) (fields []arrow.Field) {
	for _, c := range s.columns() {
		fields = append(fields, arrow.Field{Name: c.Name, Type: c.Type.Arrow(), Nullable: !slices.Contains(s.Source.Key, c.Number)})
	}
	if softDeletes {
		fields = append(fields, softdelete.Field(nil))
	}
	return fields
}

// sameDefinition reports whether two results of the catalog differ at most in their estimates. b may be nil.
func sameDefinition(a, b *pgsource.Table) bool {
	if b == nil {
		return false
	}
	return reflect.DeepEqual(definitionOf(*a), definitionOf(*b))
}

// definitionOf also drops the labels of the columns, which [limitLabels] may have taken from one result only. Texts shows their changes.
func definitionOf(t pgsource.Table) pgsource.Table {
	t.Rows = 0
	t.Columns = slices.Clone(t.Columns)
	for i := range t.Columns {
		t.Columns[i].Labels = nil
		t.Columns[i].HasTooManyLabels = false
	}
	return t
}

// keyProblem returns why a table must not be published, or nil. PostgreSQL refuses to update a published table that lacks a usable key.
func keyProblem(t *pgsource.Table) *protocol.CaptureProblem {
	switch {
	case t.HasUnlogged:
		return &protocol.CaptureProblem{Text: fmt.Sprintf("%s is unlogged, or has an unlogged or foreign partition, so the WAL lacks its changes", t)}
	case len(t.Key) == 0:
		return &protocol.CaptureProblem{Text: fmt.Sprintf("%s has no primary key, and neither a unique index nor FULL as its replica identity", t), SQL: keySQL(t)}
	case t.IsKeyDeferrable:
		return &protocol.CaptureProblem{Text: fmt.Sprintf("the primary key of %s is deferrable, so it does not identify a row within a transaction", t), SQL: keySQL(t)}
	case t.IsCombined() && len(t.WithOtherKey()) > 0:
		return &protocol.CaptureProblem{
			Text: fmt.Sprintf("%s has the rows of %s, which inherits from it or is a partition, and lacks (%s) as its key and replica identity",
				t, t.WithOtherKey()[0], strings.Join(t.KeyNames(), ", ")),
			SQL: keySQL(t),
		}
	case t.HasGeneratedKey():
		return &protocol.CaptureProblem{Text: fmt.Sprintf("the key of %s has a generated column, which PostgreSQL does not send", t), SQL: keySQL(t)}
	case t.HasGeneratedIdentity:
		return &protocol.CaptureProblem{
			Text: fmt.Sprintf("%s or a partition has REPLICA IDENTITY FULL and a generated column, so PostgreSQL would refuse its updates once it is published", t),
			SQL:  fmt.Sprintf("ALTER TABLE %s REPLICA IDENTITY DEFAULT;", t.Quoted()),
		}
	case t.LacksIdentity && t.IsPartitioned:
		return &protocol.CaptureProblem{Text: fmt.Sprintf("%s and each of its partitions need REPLICA IDENTITY DEFAULT or FULL", t)}
	case t.LacksIdentity:
		return &protocol.CaptureProblem{
			Text: fmt.Sprintf("the replica identity of %s lacks its key", t), SQL: fmt.Sprintf("ALTER TABLE %s REPLICA IDENTITY DEFAULT;", t.Quoted()),
		}
	}
	return nil
}

// keySQL returns the statements that give a table and its members a usable replica identity, as far as there are any. They add no
// constraint, which could make the application's writes fail.
func keySQL(t *pgsource.Table) string {
	members, lacking := t.Members, t.WithOtherKey()
	if len(members) == 0 && !t.IsPartitioned {
		members = []pgsource.Member{{Relation: t.Relation, UniqueIndex: t.UniqueIndex, HasFullIdentity: t.HasFullIdentity}}
		lacking = members
	}
	var statements []string
	switch {
	case len(lacking) > 0 && !slices.ContainsFunc(lacking, func(m pgsource.Member) bool { return m.UniqueIndex == "" || len(m.Key) > 0 }):
		for _, m := range lacking {
			if !m.IsChunk() {
				statements = append(statements, fmt.Sprintf("ALTER TABLE %s REPLICA IDENTITY USING INDEX %s;", m.Quoted(), pgsource.Quote(m.UniqueIndex)))
			}
		}
	case !t.RefusesFullIdentity:
		for _, m := range members {
			if !m.HasFullIdentity && !m.IsChunk() {
				statements = append(statements, fmt.Sprintf("ALTER TABLE %s REPLICA IDENTITY FULL;", m.Quoted()))
			}
		}
	}
	return strings.Join(statements, " ")
}

// problems returns why a user cannot capture a table, apart from its not being published.
func (s *shape) problems(user string, softDeletes bool, chosen selection) (problems []protocol.CaptureProblem) {
	t := s.Source
	if problem := keyProblem(t); problem != nil {
		return []protocol.CaptureProblem{*problem}
	}
	add := func(sql, format string, args ...any) {
		problems = append(problems, protocol.CaptureProblem{Text: fmt.Sprintf(format, args...), SQL: sql})
	}
	role := pgsource.Quote(user)
	if !t.MayUseSchema {
		add(fmt.Sprintf("GRANT USAGE ON SCHEMA %s TO %s;", pgsource.Quote(t.Schema), role), "%s may not use the schema %s", user, t.Schema)
	}
	if !t.MaySelectAny() {
		add(fmt.Sprintf("GRANT SELECT ON %s TO %s;", t.Quoted(), role), "%s may not read %s", user, t)
	}
	if t.MaySelectAny() && t.IsCombined() && t.HidesSystemColumns {
		add(fmt.Sprintf("GRANT SELECT (tableoid, ctid) ON %s TO %s;", t.Quoted(), role), "%s may not read which table has a row of %s", user, t)
	}
	if t.HasRowSecurity {
		add(fmt.Sprintf("ALTER ROLE %s BYPASSRLS;", role), "row-level security hides rows of %s from %s", t, user)
	}
	for _, m := range t.Members {
		if t.HasInheritors() && m.OID != t.OID && chosen.excludeTables.match(m.String()) {
			add("", "%s has the rows of the excluded table %s, which inherits from it; exclude both or neither", t, m)
			break
		}
	}
	if t.HasPublishedMembers() && t.IsPartitioned && s.ViaRoot {
		add("", "no key covers all partitions of %s, so the publication must not have publish_via_partition_root", t)
	}
	if t.IsFiltered {
		add("", "the publication has a row filter for %s, or a column list that PostgreSQL does not allow with REPLICA IDENTITY FULL; publish all of it", t)
	}
	for _, c := range t.Columns {
		_, isCaptured := s.Stored[c.Number]
		isReserved := c.Name == protocol.ChangeColumn || (softDeletes && c.Name == softdelete.Column)
		isReserved = isReserved || (t.IsMultiset() && !c.IsAdded() && (c.Name == pgsource.HashColumnName || c.Name == pgsource.NumberColumnName))
		switch {
		case isCaptured || !slices.Contains(t.Key, c.Number):
		case c.IsUnlisted:
			add("", "the publication's column list for %s lacks %s, which is part of its key", t, c.Name)
		case isWithheld(t, c):
			add(fmt.Sprintf("GRANT SELECT (%s) ON %s TO %s;", pgsource.Quote(c.Name), t.Quoted(), role), "%s may not read the column %s of %s, which is part of its key", user, c.Name, t)
		default:
			add("", "the column %s of %s is part of its key, and cannot be left out; name it in --columns, and not in --exclude", c.Name, t)
		}
		if isCaptured && isReserved {
			add("", "the name of the column %s of %s is reserved; rename it, or leave it out with --exclude", c.Name, t)
		}
	}
	return problems
}
