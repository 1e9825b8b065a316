package sqlwrite

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/table/routing"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
)

// defaultKind is what follows DEFAULT in the definition of a column.
type defaultKind uint8

const (
	nullDefault defaultKind = iota
	constantDefault
	nowDefault
	todayDefault
	otherDefault // any other expression, or a sequence
)

// declaredDefault is the default of a column or a domain. The zero value is null.
type declaredDefault struct {
	kind       defaultKind
	value      constant
	isPostgres bool
}

var sequenceDefault = declaredDefault{kind: otherDefault}

// declaredDefault reads the expression after DEFAULT.
func (p *parser) declaredDefault() declaredDefault {
	ahead := *p
	d := ahead.simpleDefault()
	isNull := p.take("null")
	if !isNull && (p.text == "" || p.is(",", ")")) {
		p.unexpected()
	}
	p.skipExpression("constraint", "not", "null", "primary", "unique", "check", "references", "collate", "generated")
	switch {
	case isNull:
		return declaredDefault{}
	case ahead.err != nil || ahead.left() != p.left(): // the expression goes on
		return declaredDefault{kind: otherDefault}
	}
	return d
}

// simpleDefault reads a constant or the current time, in any parentheses.
func (p *parser) simpleDefault() declaredDefault {
	d := declaredDefault{kind: constantDefault, isPostgres: p.isPostgres}
	depth := 0
	for p.take("(") {
		depth++
	}
	switch {
	case p.take("current_date"):
		d.kind = todayDefault
	case p.takeNow():
		d.kind = nowDefault
	case p.take("array", "[", "]"):
		d.value.text = "{}"
	default:
		d.value = p.constant()
	}
	for range depth {
		p.expect(")")
	}
	if d.kind == constantDefault && d.value.cast.name == "" && p.take("::") { // as in (0)::numeric
		d.value.cast = p.sqlType()
	}
	if d.value.parameter > 0 {
		p.unexpected()
	}
	return d
}

func (p *parser) takeNow() bool {
	if p.is("current_timestamp", "localtimestamp") {
		p.next()
		p.take("(", "6", ")")
		return true
	}
	isCalled := func(function string) bool { return p.take(function, "(", ")") }
	return slices.ContainsFunc([]string{"now", "transaction_timestamp", "statement_timestamp", "clock_timestamp"}, isCalled)
}

// detached returns a default that does not keep the text of its statement in memory.
func (d declaredDefault) detached() declaredDefault {
	for _, text := range []*string{&d.value.text, &d.value.own.name, &d.value.cast.name} {
		*text = strings.Clone(*text)
	}
	return d
}

// resolve returns the default of a column. It refuses a constant that does not fit.
func (d declaredDefault) resolve(column arrow.Field, session Session) (arrowcast.Default, error) {
	switch {
	case d.kind == nullDefault, d.value.isNull:
		return arrowcast.Default{}, nil
	case d.kind == nowDefault && arrowcast.TakesNow(column.Type), d.kind == todayDefault && column.Type.ID() == arrow.DATE32:
		return arrowcast.Default{IsNow: true}, nil
	case d.kind != constantDefault:
		return arrowcast.Default{IsUnsupported: true}, nil
	}
	value := d.value
	if _, isOwnType := session.userType(value.cast.name); isOwnType || value.cast.keepsAnyText() { // pg_dump casts every text
		value.cast = sqlType{}
	}
	columns := arrowcast.WithExtensions(arrow.NewSchema([]arrow.Field{column}, nil)).Fields()
	columns = session.assigned(columns, 0)
	text, err := newBinder(columns, session.zone(), d.isPostgres).check(value, 0)
	if err != nil || text == nil {
		return arrowcast.Default{IsUnsupported: true}, err
	}
	builder := sqlrows.NewBuilder(columns, session.zone())
	if err := builder.Append([][]byte{text}); err != nil {
		return arrowcast.Default{}, err
	}
	return cmp.Or(arrowcast.ConstantFrom(builder.Take().Column(0)), arrowcast.Default{IsUnsupported: true}), nil
}

// keepsAnyText reports whether a type is stored as text, and a cast to it cuts no value.
func (t sqlType) keepsAnyText() bool {
	stored, _, err := t.column("")
	return err == nil && rowcodec.IsText(stored.Type) && t.modifiers == 0 && t.name != "char" && t.name != "bit"
}

// withOlderRows returns a column that is being added. If its default is now(), the rows that exist get the time of the statement.
func withOlderRows(column arrow.Field, now time.Time) (arrow.Field, error) {
	d := arrowcast.DefaultOf(column)
	if d.IsNow {
		d.JSON = arrowcast.ConstantFrom(arrowcast.Repeat(column.Type, arrowcast.Write{Now: now}.ValueOf(column), 1)).JSON
		column = arrowcast.WithDefault(column, d)
	}
	switch {
	case d.IsUnsupported:
		return column, unsupported("the default of the new column %.100q must be a constant or now(), since the rows that exist get it", column.Name)
	case d.JSON == "" && !column.Nullable:
		return column, unsupported("the new column %.100q needs a default to be NOT NULL, since it is null in the rows that exist", column.Name)
	}
	return column, nil
}

func (s Session) zone() *time.Location { return cmp.Or(s.Zone, time.UTC) }

// insertedColumns returns the columns that an INSERT stores. In a primary-key table those that it leaves out keep their values, and
// the tablet gives a new row their constants. Only the statement knows its time.
func insertedColumns(t *tablecatalog.Table, given *arrow.Schema) *arrow.Schema {
	fields := given.Fields()
	for _, f := range t.Newest().Schema.Fields() {
		if arrowcast.DefaultOf(f).IsNow && !given.HasField(f.Name) {
			fields = append(fields, f)
		}
	}
	return routing.WriteSchema(t.Options, t.Newest().Schema, arrow.NewSchema(fields, nil))
}

// newRowConverter converts the values of new rows to some columns of a table, and adds the defaults of those that they lack.
func (a *Attempt) newRowConverter(given *arrow.Schema, t *tablecatalog.Table, columns *arrow.Schema) (*arrowcast.Converter, error) {
	write := arrowcast.Write{Retypes: true, Now: a.now} // SQL writes most constants as text or decimals, whatever their column is
	if err := write.Check(given, t.Newest().Schema); err != nil {
		return nil, err
	}
	return write.Converter(given, columns)
}
