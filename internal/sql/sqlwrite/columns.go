package sqlwrite

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
)

// columnList has the columns and constraints of CREATE TABLE or ALTER TABLE.
type columnList struct {
	fields   []arrow.Field
	key      []name
	warnings []string
}

// otherClauses has the constraints and defaults that tables do not have, by their first word.
var otherClauses = map[string]string{
	"unique": "UNIQUE", "check": "CHECK", "foreign": "FOREIGN KEY", "references": "REFERENCES", "default": "DEFAULT", "generated": "GENERATED",
	"as": "GENERATED", "collate": "COLLATE", "deferrable": "DEFERRABLE", "exclude": "EXCLUDE", "like": "LIKE",
}

func notEnforced(clause, of string) error {
	return unsupported("%s of %s is not supported; tables have no defaults, and enforce only NOT NULL and PRIMARY KEY", clause, of)
}

// parseItem reads a column, or a constraint of the table.
func (l *columnList) parseItem(p *parser) {
	ahead := *p
	isExclusion := ahead.take("exclude") && ahead.is("using", "(") // the word is not reserved
	if !isExclusion && !p.is("constraint", "primary", "unique", "check", "foreign", "like") {
		l.parseColumn(p)
		return
	}
	of := "the table"
	if p.take("constraint") {
		of = fmt.Sprintf("constraint %.100q", p.name().text)
	}
	p.refuseOtherClause(of)
	p.expect("primary", "key")
	l.setKey(p, p.names())
	p.refuseOtherClause(of)
}

func (l *columnList) parseColumn(p *parser) {
	column := p.name()
	declared := p.sqlType()
	field, err := declared.field(column.text)
	if err != nil {
		p.fail(err)
	}
	if hasColumn(l.fields, field.Name) {
		p.fail(invalidAs("42701", "column %.100q is named twice", field.Name))
	}
	if declared.isUnboundedNumeric() {
		l.warnings = append(l.warnings, fmt.Sprintf("column %.100q has no precision, so its type is numeric(%d, %d)", field.Name, maxPrecision, defaultScale))
	}
	for {
		switch {
		case p.take("constraint"):
			p.name()
		case p.take("not", "null"):
			field.Nullable = false
		case p.take("primary", "key"):
			l.setKey(p, []name{column})
		case p.take("null"), p.take("default", "null"):
		default:
			p.refuseOtherClause(fmt.Sprintf("column %.100q", field.Name))
			l.fields = append(l.fields, field)
			return
		}
	}
}

func (l *columnList) setKey(p *parser, key []name) {
	if l.key != nil {
		p.fail(invalidAs("42P16", "a table has at most one PRIMARY KEY; for several columns, write PRIMARY KEY (a, b)"))
	}
	l.key = key
}

func (p *parser) refuseOtherClause(of string) {
	if clause, found := otherClauses[strings.ToLower(p.text)]; found {
		p.fail(notEnforced(clause, of))
	}
}

// hasColumn ignores case, as queries do.
func hasColumn(fields []arrow.Field, column string) bool {
	return slices.ContainsFunc(fields, func(f arrow.Field) bool { return strings.EqualFold(f.Name, column) })
}
