package sqlquery

import (
	"strings"

	"github.com/alecthomas/participle/v2/lexer"
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/arrow/filter"
)

// checkTokens refuses text that DuckDB divides into other tokens than the lexer of filters does.
func checkTokens(text string) error {
	tokens, err := parser().Lex("", strings.NewReader(text))
	if err != nil {
		return refusal(err)
	}
	symbols := parser().Lexer().Symbols()
	var before lexer.Token
	for _, t := range tokens {
		switch {
		case t.Type == symbols["Space"] && !endsAsInDuckDB(t.Value):
			return unexpected(t)
		case t.Type == symbols["Ident"] && before.Type == symbols["Number"]: // as in 1_000
			return unexpected(t)
		}
		before = t
	}
	return nil
}

// endsAsInDuckDB takes white space or a comment. In DuckDB, block comments nest, and a carriage return ends a line.
func endsAsInDuckDB(space string) bool {
	if rest, ok := strings.CutPrefix(space, "/*"); ok {
		return strings.HasSuffix(rest, "*/") && !strings.Contains(rest, "/*")
	}
	return !strings.HasPrefix(space, "--") || !strings.Contains(strings.TrimRight(space, "\r"), "\r")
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
