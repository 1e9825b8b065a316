package sqlwrite

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
)

// columnList has the columns and constraints of CREATE TABLE or ALTER TABLE.
type columnList struct {
	columns []columnDefinition
	key     []name
	// unenforced has the kinds of the constraints that tables do not have, such as CHECK, unless they say NOT ENFORCED.
	unenforced []string
	// unique has the columns of each UNIQUE without NOT ENFORCED, which a primary key may imply.
	unique [][]name
}

// columnDefinition is the type and the constraints of a column or a domain.
type columnDefinition struct {
	name       string
	declared   sqlType
	isNotNull  bool
	byDefault  declaredDefault
	isComputed bool
	locale     string   // the locale of its collation, or empty for the order of bytes
	labels     []string // the labels of an enum
}

// parseItem reads a column, or a constraint of the table.
func (l *columnList) parseItem(p *parser) {
	ahead := *p
	isExclusion := ahead.take("exclude") && ahead.is("using", "(") // the word is not reserved
	if !isExclusion && !p.is("constraint", "primary", "unique", "check", "foreign", "like") {
		l.parseColumn(p, p.name())
		return
	}
	if p.take("constraint") {
		p.name()
	}
	switch {
	case p.take("primary", "key"):
		l.setKey(p, p.names())
		p.skipConstraintOptions()
	case p.take("unique"):
		p.skipConstraintOptions()
		l.addUnique(p, p.plainColumns())
	case p.is("check", "exclude", "foreign"):
		kind := strings.Replace(strings.ToUpper(p.text), "FOREIGN", "FOREIGN KEY", 1)
		p.skipExpression("not")
		for p.is("not") && !p.comes("not", "enforced") { // as in NOT VALID
			p.next()
			p.skipExpression("not")
		}
		l.leaveOut(p, kind)
		p.skipExpression()
	case p.is("like"):
		p.fail(unsupported("LIKE is not supported in CREATE TABLE; list the columns"))
	default:
		p.unexpected()
	}
}

// parseColumn reads what follows the name of a column.
func (l *columnList) parseColumn(p *parser, column name) {
	if slices.ContainsFunc(l.columns, func(other columnDefinition) bool { return strings.EqualFold(other.name, column.text) }) {
		p.fail(invalidAs("42701", "column %.100q is named twice", column.text))
	}
	c := columnDefinition{name: column.text, declared: p.sqlType()}
	for {
		switch {
		case p.take("constraint"), p.take("compression"), p.take("storage"):
			p.name()
		case p.take("not", "null"):
			c.isNotNull = true
		case p.take("null"):
		case p.take("primary", "key"):
			l.setKey(p, []name{column})
		case p.take("default"):
			c.byDefault = p.declaredDefault()
		case p.takeIdentity():
			c.byDefault = sequenceDefault
			c.isNotNull = true
		case p.take("generated", "always", "as"):
			c.isComputed = true
			p.skipParentheses()
			p.takeOneOf("stored", "virtual")
		case p.take("collate"):
			c.locale = p.collation()
		case p.take("unique"):
			l.addUnique(p, []name{column})
		case l.takeUnenforced(p):
		default:
			l.columns = append(l.columns, c)
			return
		}
		p.skipConstraintOptions()
	}
}

// takeUnenforced moves past a constraint of a column that tables do not have, if one comes next.
func (l *columnList) takeUnenforced(p *parser) bool {
	switch {
	case p.take("check"):
		p.skipParentheses()
		l.leaveOut(p, "CHECK")
	case p.take("references"):
		p.tableName()
		if p.is("(") {
			p.names()
		}
		l.leaveOut(p, "FOREIGN KEY")
	default:
		return false
	}
	return true
}

// leaveOut reads the options at the end of a constraint.
func (l *columnList) leaveOut(p *parser, constraint string) {
	p.skipConstraintOptions()
	if !p.take("not", "enforced") && !slices.Contains(l.unenforced, constraint) {
		l.unenforced = append(l.unenforced, constraint)
	}
}

var byteOrder = regexp.MustCompile(`^(?i:c|c\..*|posix|default|ucs_basic|pg_c_utf8|pg_unicode_fast)$`)

// collation reads the name of a collation, and returns its locale.
func (p *parser) collation() string {
	path := p.path(2)
	locale := strings.TrimSuffix(path[len(path)-1].text, "-x-icu")
	if byteOrder.MatchString(locale) {
		return ""
	}
	return strings.Clone(locale)
}

func (l *columnList) setKey(p *parser, key []name) {
	if l.key != nil {
		p.fail(invalidAs("42P16", "a table has at most one PRIMARY KEY; for several columns, write PRIMARY KEY (a, b)"))
	}
	l.key = key
}

func (p *parser) takeIdentity() bool {
	found := p.take("generated", "always", "as", "identity") || p.take("generated", "by", "default", "as", "identity")
	if found && p.is("(") {
		p.skipParentheses()
	}
	return found
}

// skipConstraintOptions moves past what says when and how a constraint is checked, or how its index is stored.
func (p *parser) skipConstraintOptions() {
	for {
		switch {
		case p.take("deferrable"), p.take("not", "deferrable"), p.take("no", "inherit"), p.take("nulls", "distinct"), p.take("nulls", "not", "distinct"):
		case p.take("initially"), p.take("match"), p.take("using", "index", "tablespace"):
			p.name()
		case p.take("include"), p.take("with"):
			p.skipParentheses()
		case p.take("on", "delete"), p.take("on", "update"):
			p.takeOneOf("no", "set")
			p.name()
		default:
			return
		}
	}
}

// A caveat says how some columns differ from their definitions. Its warning ends with their names.
type caveat string

const (
	withoutPrecision caveat = "a numeric without a precision becomes numeric(38, 9)"
	withoutRounding  caveat = "times keep their microseconds instead of being rounded"
	asText           caveat = "a type that tables lack is stored as text, so some comparisons need a cast"
	withoutDefault   caveat = "sequences and computed defaults are not applied, so every write must give the value"
	leftOut          caveat = "a generated column is left out of the table"
)

var caveats = []caveat{leftOut, asText, withoutDefault, withoutPrecision, withoutRounding}

// fields returns the columns that a table gets, and the warnings for what it does not get.
func (l columnList) fields(session Session) (fields []arrow.Field, warnings []string, _ error) {
	affected := map[caveat][]string{}
	for _, c := range l.columns {
		if c.isComputed {
			affected[leftOut] = append(affected[leftOut], c.name)
			continue
		}
		c = session.withBaseType(c)
		field, difference, err := c.declared.column(c.name)
		if err != nil {
			return nil, nil, err
		}
		affected[difference] = append(affected[difference], c.name)
		if declared := c.declaredText(difference); declared.Type != "" {
			field = arrowcast.WithDeclared(field, declared)
		}
		field.Nullable = !c.isNotNull
		d, err := c.byDefault.resolve(field, session)
		if err != nil {
			return nil, nil, err
		}
		if d != (arrowcast.Default{}) {
			field = arrowcast.WithDefault(field, d)
		}
		if d.IsUnsupported {
			affected[withoutDefault] = append(affected[withoutDefault], c.name)
		}
		fields = append(fields, field)
	}
	for _, each := range caveats {
		columns := affected[each]
		if columns == nil {
			continue
		}
		if (each == leftOut || each == withoutRounding) && !session.SkipsConstraints {
			return nil, nil, unsupported("%s. Change the definition, or %s", each.of(columns...), skipAdvice)
		}
		warnings = append(warnings, each.of(columns...))
	}
	skipped, err := session.skipConstraints(l.withKey(textsOf(l.key)).unenforced...)
	return fields, append(warnings, skipped...), err
}

// declaredText returns the zero value unless the column is stored as text, and is more than that.
func (c columnDefinition) declaredText(difference caveat) arrowcast.Declared {
	t := c.declared
	d := arrowcast.Declared{Type: t.name, Locale: c.locale, Labels: c.labels}
	if _, bare, _ := strings.Cut(t.name, "."); slices.Contains(textTypes, bare) { // pg_dump names the schema of an extension
		d.Type = bare
	}
	switch {
	case c.labels != nil:
		d.Type = texttype.Enum
	case t.name == "char", t.name == "varchar" && t.modifiers > 0:
		d.Type = fmt.Sprintf("%s(%d)", t.name, max(t.precision, 1))
	case t.name == "json", t.name == "jsonb": // both keep their text
		d.Type = "json"
	case t.name == "uuid" && t.isArray: // whose elements keep their spelling, unlike the UUIDs of a capture
		d.Type = "uuid[]"
	case difference == asText, c.locale != "" && (t.name == "text" || t.name == "varchar"):
	default:
		return arrowcast.Declared{}
	}
	return d
}

func (c caveat) of(columns ...string) string {
	return fmt.Sprintf("%s: %s", c, strings.Join(columns, ", "))
}

const skipAdvice = "accept that in a session of PostgreSQL's port with SET skip_constraints = on, or with the connection option -c skip_constraints=on"

// skipConstraints returns the warning for some kinds of constraints that tables do not keep, or refuses them.
func (s Session) skipConstraints(kinds ...string) (warnings []string, _ error) {
	if len(kinds) == 0 {
		return nil, nil
	}
	text := "tables do not enforce " + strings.Join(kinds, " or ")
	if !s.SkipsConstraints {
		return nil, unsupported("%s. Leave it out, add NOT ENFORCED to a constraint, or %s", text, skipAdvice)
	}
	return []string{text}, nil
}

// unenforcedKey returns a kind of constraint if a primary key would take equal values in different spellings, and else nil.
func unenforcedKey(key []arrow.Field) []string {
	for _, t := range texttype.DeclaredIn(arrow.NewSchema(key, nil)) {
		if !t.KeepsEquality {
			return []string{"a PRIMARY KEY of " + t.Name + " across different spellings of one value"}
		}
	}
	return nil
}

// warnOf begins each warning with a table's name, since a script's warnings are read without its statements.
func warnOf(ctx context.Context, table string, warnings []string) {
	for _, text := range warnings {
		warning.Add(ctx, "%s: %s", table, text)
	}
}

// hasColumn ignores case, as queries do.
func hasColumn(fields []arrow.Field, column string) bool {
	return slices.ContainsFunc(fields, func(f arrow.Field) bool { return strings.EqualFold(f.Name, column) })
}
