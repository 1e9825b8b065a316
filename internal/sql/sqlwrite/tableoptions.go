package sqlwrite

import (
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// tableOptions is the list after WITH in CREATE TABLE, or after SET or RESET in ALTER TABLE. A field is nil unless the list has it.
type tableOptions struct {
	rowTTLMs *int64
	// rowTTLColumn has an empty text for the last write.
	rowTTLColumn *name
	// hasOthers is set if the list says how PostgreSQL should store the table.
	hasOthers bool
}

func (o *tableOptions) changesRowTTL() bool { return o.rowTTLMs != nil || o.rowTTLColumn != nil }

// parse reads a list in parentheses. That of RESET has only names.
func (o *tableOptions) parse(p *parser, isReset bool) {
	p.expect("(")
	list(p, ",", func() struct{} {
		o.parseOption(p, isReset)
		return struct{}{}
	})
	p.expect(")")
}

func (o *tableOptions) parseOption(p *parser, isReset bool) {
	switch option := strings.ToLower(p.name().text); {
	case option == "row_ttl" && isReset:
		o.rowTTLMs = new(int64)
	case option == "row_ttl":
		text := optionValue(p).text
		age, isValid := sqlrows.ParseDuration(text)
		if !isValid {
			p.fail(invalidAs("22023", "row_ttl is a time in weeks or smaller units, such as '7 days' or '30m', unlike %.100q", text))
		}
		o.rowTTLMs = new(age.Milliseconds())
		if age > 0 {
			*o.rowTTLMs = max(*o.rowTTLMs, 1) // which is refused, where 0 would be no TTL
		}
	case option == "row_ttl_column" && isReset:
		o.rowTTLColumn = &name{}
	case option == "row_ttl_column":
		o.rowTTLColumn = new(optionValue(p))
	case strings.Contains(option, "ttl"): // whoever sends it relies on its effect
		p.fail(invalidAs("22023", "there is no option %.100q; rows expire by row_ttl and row_ttl_column", option))
	default:
		o.hasOthers = true
		p.skipExpression()
	}
}

// optionValue reads an equals sign, and a text in quotes, a number or a name.
func optionValue(p *parser) name {
	p.expect("=")
	switch p.kind {
	case sqllex.String:
		return name{text: p.quotedText()}
	case sqllex.Number:
		return name{text: p.next()}
	}
	return p.name()
}

// applyTo returns the options of a table with some columns, after the list.
func (o *tableOptions) applyTo(options protocol.Options, columns []arrow.Field) (protocol.Options, error) {
	if o.rowTTLMs != nil {
		options.RowTTLMs = *o.rowTTLMs
	}
	switch {
	case o.rowTTLColumn != nil && o.rowTTLColumn.text != "":
		found, err := selectColumns(columns, []name{*o.rowTTLColumn})
		if err != nil {
			return options, err
		}
		options.RowTTLColumn = found[0].Name
	case o.rowTTLColumn != nil, options.RowTTLMs == 0:
		options.RowTTLColumn = ""
	}
	return options, nil
}
