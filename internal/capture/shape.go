package capture

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/capture/pgsource"
	"github.com/tidemark-io/tidemark/internal/capture/pgvalue"
	"github.com/tidemark-io/tidemark/internal/ingest/softdelete"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// shape is a source's table, and what the capture makes of it. It does not change once it is made.
type shape struct {
	Source *pgsource.Table `json:"source"`
	// Stored has the types of the columns that are captured, by their numbers.
	Stored map[int16]pgvalue.Type `json:"stored"`
	// Matched has the names under which columns matched a pattern, so that renaming an excluded column does not expose it.
	Matched map[int16]string `json:"matched,omitempty"`
	// Stamp and ViaRoot are those of the publication.
	Stamp   string `json:"stamp"`
	ViaRoot bool   `json:"via_root,omitempty"`
}

// newShape applies the patterns. previous may be nil.
func newShape(source *pgsource.Table, publication pgsource.Publication, s selection, previous *shape) *shape {
	made := &shape{Source: source, Stored: map[int16]pgvalue.Type{}, Matched: map[int16]string{}, Stamp: publication.Stamp, ViaRoot: publication.ViaRoot}
	for _, c := range source.Columns {
		names := []string{source.String() + "." + c.Name}
		if previous != nil && previous.Source.OID == source.OID && previous.Matched[c.Number] != "" {
			names = append(names, previous.Matched[c.Number])
		}
		excluded := slices.IndexFunc(names, s.exclude.match)
		text := slices.IndexFunc(names, s.text.match)
		switch {
		case excluded >= 0:
			made.Matched[c.Number] = names[excluded]
		case c.IsGenerated:
		case text >= 0:
			made.Matched[c.Number] = names[text]
			made.Stored[c.Number] = pgvalue.Type{}
		case slices.Contains(source.Key, c.Number):
			made.Stored[c.Number] = c.Type.AsKey()
		default:
			made.Stored[c.Number] = c.Type
		}
	}
	return made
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
	estimated := *b
	estimated.Rows = a.Rows
	return reflect.DeepEqual(*a, estimated)
}

// keyProblem returns why a table must not be published, or nil. PostgreSQL refuses to update a published table that lacks a usable key.
func keyProblem(t *pgsource.Table) *protocol.CaptureProblem {
	isGeneratedKey := func(c pgsource.Column) bool { return c.IsGenerated && slices.Contains(t.Key, c.Number) }
	switch {
	case t.HasUnlogged:
		return &protocol.CaptureProblem{Text: fmt.Sprintf("%s is unlogged, or has an unlogged or foreign partition, so the WAL lacks its changes", t)}
	case len(t.Key) == 0:
		return &protocol.CaptureProblem{Text: fmt.Sprintf("%s has no primary key, and no unique index as its replica identity", t)}
	case t.IsKeyDeferrable:
		return &protocol.CaptureProblem{Text: fmt.Sprintf("the primary key of %s is deferrable, so it does not identify a row within a transaction", t)}
	case slices.ContainsFunc(t.Columns, isGeneratedKey):
		return &protocol.CaptureProblem{Text: fmt.Sprintf("the key of %s has a generated column, which PostgreSQL does not send", t)}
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

// problems returns why a user cannot capture a table, apart from its not being published.
func (s *shape) problems(user string, softDeletes bool) (problems []protocol.CaptureProblem) {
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
	if !t.MaySelect {
		add(fmt.Sprintf("GRANT SELECT ON %s TO %s;", t.Quoted(), role), "%s may not read %s", user, t)
	}
	if t.HasRowSecurity {
		add(fmt.Sprintf("ALTER ROLE %s BYPASSRLS;", role), "row-level security hides rows of %s from %s", t, user)
	}
	if t.IsFiltered {
		add("", "the publication has a row filter or a column list for %s; publish all of it, and leave columns out with --exclude", t)
	}
	for _, c := range t.Columns {
		_, isCaptured := s.Stored[c.Number]
		isReserved := c.Name == protocol.ChangeColumn || (softDeletes && c.Name == softdelete.Column)
		if !isCaptured && slices.Contains(t.Key, c.Number) {
			add("", "the column %s of %s is part of its key, and cannot be excluded", c.Name, t)
		}
		if isCaptured && isReserved {
			add("", "the name of the column %s of %s is reserved; rename it, or leave it out with --exclude", c.Name, t)
		}
	}
	return problems
}
