package sqlwrite

import (
	"context"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Effect is what a text of SQL would do if it were accepted.
type Effect struct {
	// Writes is false if the text only reads.
	Writes bool
	// Cancellable means that the error after a cancel tells what was changed. A definition that is cancelled may still take effect.
	Cancellable bool
	Removals    []Removal
}

// Removal is a table, view or schema that a statement drops, or of which it can delete or change all rows.
type Removal struct {
	// Command is the statement's first words, such as DROP TABLE.
	Command string
	// Name is the full one.
	Name string
	// Relations has Name, or else the tables and views of that schema which the caller may describe.
	Relations []string
	// Cascaded has the other tables and views that CASCADE drops, as far as the caller may describe them.
	Cascaded []string
}

const dropSchema = "DROP SCHEMA"

// EffectOf lets a program ask its user before it runs a text in DuckDB's dialect. It changes nothing and checks no rights.
// It fails if the text removes something whose name cannot be read or is ambiguous.
func (s *Service) EffectOf(ctx context.Context, text string) (Effect, error) {
	effect := Effect{Cancellable: true}
	for p := newParser(text, false); p.text != ""; p.next() {
		if p.is("create") && hasSuccessor(p) { // what it creates lasts only for the call
			p.skipTo()
			continue
		}
		p.skipWith()
		isDefinition := p.is("alter", "drop", "create") && !createsTableAs(p)
		effect.Cancellable = effect.Cancellable && !isDefinition
		effect.Writes = effect.Writes || isDefinition || p.is("create", "insert", "update", "delete", "merge", "truncate", "refresh")
		removed := parseRemoval(&p, func(table tableName) func(name) bool { return s.columnsOf(ctx, table) })
		if removed.command != "" && p.err != nil {
			return Effect{}, p.err
		}
		for _, name := range removed.names {
			removal, err := s.resolveRemoval(ctx, removed.command, name)
			if err == nil && removed.cascade {
				removal.Cascaded, err = s.cascadeOf(ctx, removal)
			}
			if err != nil {
				return Effect{}, err
			}
			effect.Removals = append(effect.Removals, removal)
		}
		p.skipTo()
	}
	return effect, nil
}

// skipTo moves to the next of some keywords that is not nested, or to the end of the statement.
func (p *parser) skipTo(keywords ...string) {
	p.skipExpression(keywords...)
	for p.is(",", ")") {
		p.next()
		p.skipExpression(keywords...)
	}
}

func (p *parser) skipWith() {
	if p.take("with") {
		p.skipTo("select", "from", "insert", "update", "delete", "merge")
	}
}

func hasSuccessor(p parser) bool {
	p.skipTo()
	p.end()
	return p.err != nil
}

func createsTableAs(p parser) bool {
	isCreation := p.take("create", "table")
	p.skipTo("as")
	return isCreation && p.is("as")
}

// parsedRemoval has no command for a statement that removes nothing, or only the rows that a condition selects.
type parsedRemoval struct {
	command string
	names   []tableName
	cascade bool
}

func parseRemoval(p *parser, columnsOf func(tableName) func(name) bool) parsedRemoval {
	drop := func(command string) parsedRemoval {
		d := parseTableDrop(p)
		return parsedRemoval{command: command, names: d.tables, cascade: d.cascade}
	}
	change := func(command string, isLimited func(changedTable, parser) bool) parsedRemoval {
		t := parseChangedTable(p, columnsOf)
		if p.err == nil && isLimited(t, *p) {
			return parsedRemoval{}
		}
		return parsedRemoval{command: command, names: []tableName{t.table}}
	}
	switch {
	case p.take("drop", "table"):
		return drop("DROP TABLE")
	case p.take("drop", "view"):
		return drop("DROP VIEW")
	case p.take("drop", "materialized", "view"):
		return drop(DropView)
	case p.take("drop", "schema"):
		d := parseSchemaDrop(p)
		removed := parsedRemoval{command: dropSchema, cascade: d.cascade}
		for _, schema := range d.schemas {
			removed.names = append(removed.names, tableName{schema})
		}
		return removed
	case p.take("truncate"):
		return parsedRemoval{command: "TRUNCATE", names: parseTruncation(p).tables}
	case p.take("alter", "table"):
		if a := parseAlteration(p); a.replacement != nil {
			return parsedRemoval{command: "ALTER TABLE", names: []tableName{a.table}}
		}
	case p.take("delete", "from"):
		return change(Delete, changedTable.whereLimits)
	case p.take("update"):
		return change("UPDATE", changedTable.whereLimits)
	case p.take("merge", "into"):
		return change("MERGE", changedTable.mergeLimits)
	}
	return parsedRemoval{}
}

// columnsOf returns a test for the names of a table's columns. Any name passes if the caller cannot know them.
func (s *Service) columnsOf(ctx context.Context, table tableName) func(name) bool {
	t, err := s.find(ctx, Session{}, table)
	if err != nil || !s.o.Tables.Access.May(ctx, auth.Describe, t.Name) {
		return func(n name) bool { return n.isQuoted || !slices.Contains(conditionWords, strings.ToLower(n.text)) }
	}
	columns := map[string]bool{}
	for _, field := range t.Newest().Schema.Fields() {
		columns[strings.ToLower(field.Name)] = true
	}
	return func(n name) bool { return columns[strings.ToLower(n.text)] }
}

var conditionWords = []string{"true", "false", "null", "not", "is", "in", "between", "like"}

func (s *Service) cascadeOf(ctx context.Context, removal Removal) ([]string, error) {
	dropped := slices.Clone(removal.Relations)
	for _, relation := range removal.Relations {
		readers, err := s.o.Readers(relation)
		if err != nil {
			return nil, err
		}
		dropped = append(dropped, readers...)
	}
	slices.Sort(dropped)
	return slices.DeleteFunc(slices.Compact(dropped), func(name string) bool {
		return name == removal.Name || !s.o.Tables.Access.May(ctx, auth.Describe, name)
	}), nil
}

func (s *Service) resolveRemoval(ctx context.Context, command string, target tableName) (Removal, error) {
	if command != dropSchema {
		full, err := s.resolve(ctx, Session{}, target)
		return Removal{Command: command, Name: full, Relations: []string{full}}, err
	}
	database, _, err := s.resolveSchema(ctx, target[0])
	own := slices.Concat(s.o.Catalog.Names(database), s.o.Catalog.PlainViewNames(database))
	own = slices.DeleteFunc(own, func(name string) bool { return !s.o.Tables.Access.May(ctx, auth.Describe, name) })
	return Removal{Command: command, Name: database, Relations: own}, err
}
