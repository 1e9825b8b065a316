package sqlwrite

import (
	"slices"
	"strings"
)

// parseConflict reads what follows ON CONFLICT. It takes only assignments of the form c = excluded.c.
func parseConflict(p *parser) *byKey {
	k := &byKey{inserts: true}
	if p.is("(") {
		k.key = p.names()
	}
	if p.take("do", "nothing") {
		return k
	}
	p.expect("do", "update", "set")
	k.assigned = list(p, ",", func() name {
		column := p.name()
		p.expect("=", "excluded", ".")
		if !strings.EqualFold(p.name().text, column.text) || k.key == nil {
			p.unexpected()
		}
		return column
	})
	return k
}

// parseKeyedUpdate returns nil unless an UPDATE assigns constants, and its condition is one that [keyedStatement] takes.
func parseKeyedUpdate(p *parser) *Direct {
	table := p.tableName()
	p.expect("set")
	k := &byKey{}
	values := list(p, ",", func() constant {
		k.assigned = append(k.assigned, p.name())
		p.expect("=")
		return p.assigned()
	})
	return keyedStatement(p, Update, table, k, values)
}

func parseKeyedDelete(p *parser) *Direct {
	return keyedStatement(p, Delete, p.tableName(), &byKey{deletes: true}, nil)
}

// keyedStatement reads a condition that is a = constant AND b = constant and so on, or a IN (constants). It returns nil for any other.
func keyedStatement(p *parser, command string, table tableName, k *byKey, assigned []constant) *Direct {
	p.expect("where")
	hasParentheses := p.take("(")
	var keys [][]constant
	k.key = []name{p.columnOf(table)}
	if p.take("in", "(") {
		keys = list(p, ",", func() []constant { return []constant{p.constant()} })
		p.expect(")")
	} else {
		p.expect("=")
		key := []constant{p.constant()}
		for len(key) < maxItems && p.take("and") {
			k.key = append(k.key, p.columnOf(table))
			p.expect("=")
			key = append(key, p.constant())
		}
		keys = append(keys, key)
	}
	if hasParentheses {
		p.expect(")")
	}
	p.end()
	if p.err != nil {
		return nil
	}
	cw := &constantWrite{into: destination{table: table, columns: slices.Concat(k.key, k.assigned)}, isPostgres: p.isPostgres, byKey: k}
	cw.rows = func(yield func([]constant) bool) {
		for _, key := range keys {
			if !yield(slices.Concat(key, assigned)) {
				return
			}
		}
	}
	d := &Direct{Command: command, constants: cw}
	for _, c := range slices.Concat(slices.Concat(keys...), assigned) {
		d.Parameters = max(d.Parameters, c.parameter)
	}
	return d
}

// columnOf reads the name of a column, which may follow the end of its table's name.
func (p *parser) columnOf(table tableName) name {
	path := list(p, ".", p.name)
	qualifier := path[:len(path)-1]
	isSame := func(a, b name) bool { return a.text == b.text }
	if len(qualifier) > len(table) || !slices.EqualFunc(qualifier, table[len(table)-len(qualifier):], isSame) {
		p.unexpected()
	}
	return path[len(path)-1]
}
