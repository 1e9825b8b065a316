package sqlwrite

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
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
		command, names := parseRemoval(&p)
		if command != "" && p.err != nil {
			return Effect{}, p.err
		}
		for _, name := range names {
			removal, err := s.resolveRemoval(ctx, command, name)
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

// parseRemoval returns no command for a statement that removes nothing, or only the rows that a condition selects.
func parseRemoval(p *parser) (command string, names []tableName) {
	switch {
	case p.take("drop", "table"):
		return "DROP TABLE", parseTableDrop(p).tables
	case p.take("drop", "view"):
		return "DROP VIEW", parseTableDrop(p).tables
	case p.take("drop", "materialized", "view"):
		return DropView, parseTableDrop(p).tables
	case p.take("drop", "schema"):
		for _, schema := range parseSchemaDrop(p).schemas {
			names = append(names, tableName{schema})
		}
		return dropSchema, names
	case p.take("truncate"):
		return "TRUNCATE", parseTruncation(p).tables
	case p.take("alter", "table"):
		if a := parseAlteration(p); a.replacement != nil {
			return "ALTER TABLE", []tableName{a.table}
		}
	case !hasCondition(*p) && p.take("delete", "from"):
		p.take("only")
		return Delete, []tableName{p.tableName()}
	case !hasCondition(*p) && p.take("update"):
		p.take("only")
		return "UPDATE", []tableName{p.tableName()}
	case p.take("merge", "into") && mergesAllRows(*p):
		p.take("only")
		return "MERGE", []tableName{p.tableName()}
	}
	return "", nil
}

// hasCondition reports whether a statement has a WHERE that names anything.
func hasCondition(p parser) bool {
	p.skipTo("where")
	return p.take("where") && p.skipCondition("returning")
}

// mergesAllRows reports whether a MERGE has an UPDATE or DELETE that no condition limits. ON does not limit one for the rows
// that the source lacks.
func mergesAllRows(p parser) bool {
	joinSelects := true // DuckDB has USING (columns) in place of ON
	p.skipTo("on", "when")
	for p.take("on") { // the source's joins come first
		joinSelects = p.skipCondition("on", "when")
	}
	for p.take("when") {
		isByJoin := p.is("matched") && joinSelects
		p.skipTo("and", "then")
		hasOwnCondition := p.skipCondition("then")
		p.take("then")
		if p.is("update", "delete") && !isByJoin && !hasOwnCondition {
			return true
		}
		p.skipTo("when")
	}
	return false
}

// skipCondition moves as skipTo does, and reports whether what it passed names anything. Neither true nor 1 = 1 does.
func (p *parser) skipCondition(ends ...string) bool {
	passed := *p
	p.skipTo(ends...)
	for ; len(passed.text)+len(passed.rest) > len(p.text)+len(p.rest); passed.next() {
		isName := passed.kind == sqllex.Quoted || passed.kind == sqllex.Word
		if isName && !passed.is("true", "false", "null", "not", "and", "or", "is") {
			return true
		}
	}
	return false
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
