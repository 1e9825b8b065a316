package sqlquery

import (
	"strings"

	"github.com/alecthomas/participle/v2/lexer"
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// checkTokens refuses text that DuckDB divides into other tokens than a filter has.
func checkTokens(text string) error {
	at := lexer.Position{Line: 1, Column: 1}
	for before := sqllex.Space; text != ""; {
		kind, length := sqllex.Filter.First(text)
		isGlued := kind == sqllex.Word && before == sqllex.Number // as in 1_000
		if isGlued || (kind == sqllex.Space && !isSpaceInDuckDB(text[:length])) {
			return unexpected(lexer.Token{Value: text[:length], Pos: at})
		}
		before = kind
		at.Advance(text[:length])
		text = text[length:]
	}
	return nil
}

// isSpaceInDuckDB takes the white space or comment of a filter.
func isSpaceInDuckDB(space string) bool {
	kind, length := sqllex.Statement.First(space)
	return kind == sqllex.Space && strings.Trim(space[length:], "\r") == ""
}

// MayDifferInDuckDB reports whether DuckDB may give other rows for a statement than the server does. bound is the result of
// [Statement.Filter], or that with the values of its parameters.
func (s *Statement) MayDifferInDuckDB(table *arrow.Schema, bound *filter.Expr) bool {
	if s.Where == nil {
		return false
	}
	// DuckDB looks for t.x in the table t first, and only then in the struct t.
	if isStruct(table, s.qualifiers[0]) && s.Where.Qualifies(s.qualifiers[0]) {
		return true
	}
	return bound.MayDifferInDuckDB(table)
}
