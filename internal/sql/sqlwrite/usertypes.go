package sqlwrite

import (
	"cmp"
	"context"
	"strings"

	"github.com/tidemark-io/tidemark/internal/base/warning"
)

// UserTypes has the domains and other types that one connection has declared. They are not stored: a dump declares them before its
// tables, whose columns get their base types. The zero value is empty. It is not safe for concurrent use.
type UserTypes struct {
	byName     map[string]columnDefinition // with its schema
	labelBytes int
}

// These bound the memory of a connection's types.
const maxUserTypes, maxTypeNameBytes, maxLabelBytes = 10_000, 256, 4 << 20

// otherType stands for an enum, a range or a composite type.
const otherType = "user-defined"

// typeCreation is CREATE DOMAIN or CREATE TYPE.
type typeCreation struct {
	name       tableName
	definition columnList
}

func parseDomain(p *parser) (c typeCreation) {
	c.name = p.tableName()
	p.take("as")
	c.definition.parseColumn(p, name{})
	return c
}

func parseType(p *parser) (c typeCreation) {
	c.name = p.tableName()
	column := columnDefinition{declared: sqlType{name: otherType}}
	if p.take("as", "enum", "(") {
		column.labels = []string{}
		if !p.is(")") {
			column.labels = list(p, ",", func() string { return strings.Clone(p.quotedText()) })
		}
		p.expect(")")
	}
	c.definition.columns = []columnDefinition{column}
	p.skipRest()
	return c
}

func (c typeCreation) run(ctx context.Context, _ *Service, session Session) error {
	types := session.Types
	full := c.name.schemaForNew(session).text + "." + c.name.table().text
	base := session.withBaseType(c.definition.columns[0])
	base.byDefault = base.byDefault.detached()
	labelBytes := types.labelBytes + len(base.byDefault.value.text)
	for _, label := range base.labels {
		const headerBytes = 16
		labelBytes += headerBytes + len(label)
	}
	if len(types.byName) >= maxUserTypes || len(full)+len(base.declared.name)+len(base.locale) > maxTypeNameBytes || labelBytes > maxLabelBytes {
		return invalidAs("54000", "a connection declares at most %d types, with names of %d bytes and %d bytes of labels in all",
			maxUserTypes, maxTypeNameBytes, maxLabelBytes)
	}
	skipped, err := session.skipConstraints(c.definition.withKey(nil).unenforced...)
	if err != nil {
		return err
	}
	if _, _, err := base.declared.column(full); err != nil {
		return err
	}
	if types.byName == nil {
		types.byName = map[string]columnDefinition{}
	}
	base.declared.name = strings.Clone(base.declared.name) // or it would keep the statement's text
	types.byName[full] = base
	types.labelBytes = labelBytes
	warning.Add(ctx, "type %s is not stored; only this connection can give it to a column, which gets its base type or text", full)
	warnOf(ctx, full, skipped)
	return nil
}

// serialTypes are integers with a sequence as their default.
var serialTypes = map[string]string{
	"smallserial": "int2", "serial2": "int2", "serial": "int4", "serial4": "int4", "bigserial": "int8", "serial8": "int8",
}

// withBaseType replaces a serial or a type of the connection by what it stands for.
func (s Session) withBaseType(c columnDefinition) columnDefinition {
	base, found := s.userType(c.declared.name)
	if !found {
		return c
	}
	switch {
	case !c.declared.isArray:
		c.isNotNull = c.isNotNull || base.isNotNull
		c.byDefault = cmp.Or(c.byDefault, base.byDefault)
	case base.declared.isArray:
		base = columnDefinition{declared: sqlType{name: otherType}}
	default:
		base.declared.isArray = true
	}
	c.declared = base.declared
	c.labels = base.labels
	c.locale = cmp.Or(c.locale, base.locale)
	return c
}

func (s Session) userType(typeName string) (_ columnDefinition, found bool) {
	if integer, isSerial := serialTypes[typeName]; isSerial {
		return columnDefinition{declared: sqlType{name: integer}, isNotNull: true, byDefault: sequenceDefault}, true
	}
	if s.Types == nil || plainTypes[typeName] != nil {
		return columnDefinition{}, false
	}
	base, found := s.Types.byName[typeName]
	for _, schema := range (tableName{}).schemas(s) {
		if !found {
			base, found = s.Types.byName[schema.text+"."+typeName]
		}
	}
	return base, found
}
