package sqlwrite

import (
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// maxConditionDepth bounds the recursion into parentheses.
const maxConditionDepth = 100

// changedTable is the target of an UPDATE, DELETE or MERGE. It tells whether the statement's conditions limit the change to some
// rows. One that does not depend on the row holds for all or for none. The test reads no rows, and what it cannot follow is no limit.
type changedTable struct {
	table tableName
	// qualifier is the alias, or else the table's own name.
	qualifier string
	isColumn  func(name) bool
}

func parseChangedTable(p *parser, columnsOf func(tableName) func(name) bool) changedTable {
	p.take("only")
	t := changedTable{table: p.tableName()}
	if p.err != nil {
		return t
	}
	t.qualifier = t.table.table().text
	t.isColumn = columnsOf(t.table)
	p.take("as")
	if p.isName() && !p.is("where", "set", "using", "returning") {
		t.qualifier = p.name().text
	}
	return t
}

func (p *parser) isName() bool {
	return p.kind == sqllex.Word || (p.kind == sqllex.Quoted && p.text != `""`)
}

func (t changedTable) whereLimits(p parser) bool {
	p.skipTo("where")
	return p.take("where") && t.limits(&p, "returning")
}

// mergeLimits reports whether a condition limits each UPDATE and DELETE of a MERGE. ON does not limit one for the rows that the
// source lacks.
func (t changedTable) mergeLimits(p parser) bool {
	joinLimits := true // DuckDB has USING (columns) in place of ON
	p.skipTo("on", "when")
	for p.take("on") { // the source's joins come first
		joinLimits = t.limits(&p, "on", "when")
	}
	for p.take("when") {
		isByJoin := p.is("matched") && joinLimits
		p.skipTo("and", "then")
		hasOwnLimit := p.take("and") && t.limits(&p, "then")
		p.take("then")
		if p.is("update", "delete") && !isByJoin && !hasOwnLimit {
			return false
		}
		p.skipTo("when")
	}
	return true
}

// limits reads a condition, up to one of some keywords.
func (t changedTable) limits(p *parser, ends ...string) bool {
	start := *p
	p.skipTo(ends...)
	return conditionReader{t, &start, append([]string{"and", "or"}, ends...)}.anyOf(false, 0)
}

// conditionReader reads the parts of a condition. Each method reports whether its part limits the rows. With isNegated, the part is
// under a NOT, which exchanges AND and OR.
type conditionReader struct {
	changedTable
	p    *parser
	ends []string // of a term
}

func (r conditionReader) anyOf(isNegated bool, depth int) bool {
	return r.series("or", !isNegated, func() bool {
		return r.series("and", isNegated, func() bool { return r.term(isNegated, depth) })
	})
}

// series reads parts with a separator between them. It limits the rows if any part does, or with needsAll if all do.
func (r conditionReader) series(separator string, needsAll bool, part func() bool) bool {
	limits := part()
	for r.p.take(separator) {
		if next := part(); needsAll {
			limits = limits && next
		} else {
			limits = limits || next
		}
	}
	return limits
}

var queryWords = []string{"select", "from", "with", "values"}

// term reads what lies between AND and OR.
func (r conditionReader) term(isNegated bool, depth int) (limits bool) {
	for r.p.take("not") {
		isNegated = !isNegated
	}
	inner := *r.p
	if inner.take("(") && !inner.is(queryWords...) && depth < maxConditionDepth {
		*r.p = inner
		limits = r.series(",", false, func() bool { return r.anyOf(isNegated, depth+1) })
		r.p.take(")")
	}
	rest := *r.p
	r.p.skipExpression(r.ends...)
	isInTerm := func(p *parser) bool { return p.left() > r.p.left() }
	return limits || (r.namesColumn(rest, isInTerm) && !comparesWithItself(rest, isInTerm))
}

// namesColumn takes a name within a subquery for the changed table's only if it has the qualifier.
func (r conditionReader) namesColumn(p parser, isInTerm func(*parser) bool) bool {
	depth, queryDepth := 0, 0 // queryDepth is the depth at which the outermost subquery began
	for isInTerm(&p) {
		switch {
		case p.take("("):
			depth++
			if queryDepth == 0 && p.is(queryWords...) {
				queryDepth = depth
			}
		case p.take(")"):
			if depth == queryDepth {
				queryDepth = 0
			}
			depth--
		case p.take("::"), p.take("as"):
			p.next() // a type
		case p.isName():
			path := []name{p.name()}
			for p.take(".") && p.isName() {
				path = append(path, p.name())
			}
			isCallOrConstant := len(path) == 1 && (p.is("(") || p.kind == sqllex.String) // such as date '2026-01-31'
			if !isCallOrConstant && r.isOwnColumn(path, queryDepth > 0) {
				return true
			}
		default:
			p.next()
		}
	}
	return false
}

func (t changedTable) isOwnColumn(path []name, isInQuery bool) bool {
	for i := 1; i < len(path); i++ {
		if strings.EqualFold(path[i-1].text, t.qualifier) && t.isColumn(path[i]) {
			return true
		}
	}
	return !isInQuery && t.isColumn(path[0])
}

// comparesWithItself recognizes a short term such as id = id.
func comparesWithItself(p parser, isInTerm func(*parser) bool) bool {
	const maxTokens = 15
	var tokens []string
	for isInTerm(&p) && len(tokens) <= maxTokens {
		tokens = append(tokens, strings.ToLower(p.next()))
	}
	middle := len(tokens) / 2
	isComparison := len(tokens)%2 == 1 && slices.Contains([]string{"=", "==", "<=", ">="}, tokens[middle])
	return isComparison && slices.Equal(tokens[:middle], tokens[middle+1:])
}
