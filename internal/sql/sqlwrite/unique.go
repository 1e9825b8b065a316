package sqlwrite

import (
	"slices"
	"strings"
)

// A table enforces only its primary key. That implies every UNIQUE that has all columns of the key.

// addUnique reads the options at the end of a UNIQUE.
func (l *columnList) addUnique(p *parser, columns []name) {
	p.skipConstraintOptions()
	if !p.take("not", "enforced") {
		l.unique = append(l.unique, columns)
	}
}

// plainColumns reads the list of a constraint or an index. If anything else comes next, as a list with an expression does, it moves
// past that and returns nil.
func (p *parser) plainColumns() []name {
	ahead := *p
	if columns := ahead.names(); ahead.err == nil {
		*p = ahead
		return columns
	}
	p.skipExpression("not")
	return nil
}

// withKey returns the list as it is for a table with a primary key, which may be empty.
func (l columnList) withKey(key []string) columnList {
	if slices.ContainsFunc(l.unique, func(columns []name) bool { return !impliesUnique(key, columns) }) {
		l.unenforced = append([]string{"UNIQUE"}, l.unenforced...)
	}
	l.unique = nil
	return l
}

func impliesUnique(key []string, columns []name) bool {
	isMissing := func(column string) bool {
		return !slices.ContainsFunc(columns, func(n name) bool { return strings.EqualFold(n.text, column) })
	}
	return len(key) > 0 && !slices.ContainsFunc(key, isMissing)
}

func textsOf(names []name) (texts []string) {
	for _, n := range names {
		texts = append(texts, n.text)
	}
	return texts
}
