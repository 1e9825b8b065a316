package sqlwrite

import (
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqltoken"
)

// parser reads a statement token by token. It takes them from a list, or else from a text, and then keeps none, since an INSERT can
// have millions. A copy keeps its position. After the first error it is at the end, so callers need to check only once.
type parser struct {
	kind sqllex.Kind
	text string // the current token's text; empty at the end
	// What follows the current token is in one of these.
	rest   string
	tokens sqltoken.Tokens
	// isPostgres puts the names without quotes into lower case.
	isPostgres bool
	// marks counts the parameters that were written as ?.
	marks int
	err   error
}

func newParser(text string, isPostgres bool) parser {
	p := parser{rest: text, isPostgres: isPostgres}
	p.next()
	return p
}

// newTokenParser takes tokens in PostgreSQL's dialect.
func newTokenParser(tokens sqltoken.Tokens) parser {
	p := parser{tokens: tokens, isPostgres: true}
	p.next()
	return p
}

// next returns the current token, and moves past it.
func (p *parser) next() string {
	taken := p.text
	if len(p.tokens) > 0 {
		p.kind, p.text = p.tokens[0].Kind, p.tokens[0].Text
		p.tokens = p.tokens[1:]
		return taken
	}
	p.kind = sqllex.Space
	for p.kind == sqllex.Space && p.rest != "" {
		var length int
		p.kind, length = sqllex.Statement.First(p.rest)
		p.text = p.rest[:length]
		p.rest = p.rest[length:]
	}
	switch p.kind {
	case sqllex.Space:
		p.text = ""
	case sqllex.Unclosed:
		p.unexpected()
	}
	return taken
}

// left returns a number that falls with each token, and is 0 at the end.
func (p *parser) left() int { return min(len(p.text), 1) + len(p.rest) + len(p.tokens) }

// isPrefix reports whether the current token is a letter directly before a text in single quotes, as in N'a'.
func (p *parser) isPrefix(letter string) bool {
	if !p.is(letter) {
		return false
	}
	if len(p.tokens) > 0 {
		return p.tokens[0].Gap == "" && strings.HasPrefix(p.tokens[0].Text, "'")
	}
	return strings.HasPrefix(p.rest, "'")
}

// is reports whether the current token is one of some keywords or symbols.
func (p *parser) is(texts ...string) bool {
	for _, text := range texts {
		if len(p.text) == len(text) && strings.EqualFold(p.text, text) {
			return true
		}
	}
	return false
}

// take moves past a series of keywords or symbols, if it comes next.
func (p *parser) take(texts ...string) bool {
	if !p.is(texts[0]) {
		return false
	}
	start := *p
	for _, text := range texts {
		if !p.is(text) {
			*p = start
			return false
		}
		p.next()
	}
	return true
}

// comes reports whether a series of keywords or symbols comes next.
func (p *parser) comes(texts ...string) bool {
	ahead := *p
	return ahead.take(texts...)
}

// takeOneOf moves past the current token, if it is one of some keywords.
func (p *parser) takeOneOf(texts ...string) {
	if p.is(texts...) {
		p.next()
	}
}

// has reports whether a series of keywords comes anywhere in the rest.
func (p *parser) has(texts ...string) bool {
	for ahead := *p; ahead.text != ""; ahead.next() {
		if ahead.take(texts...) {
			return true
		}
	}
	return false
}

// skipExpression moves to the next comma, closing parenthesis or keyword of ends that is not nested, or to the end of the statement.
func (p *parser) skipExpression(ends ...string) {
	for depth := 0; p.text != "" && !p.is(";"); p.next() {
		switch {
		case depth == 0 && (p.is(",", ")") || p.is(ends...)):
			return
		case p.is("(", "[", "case"):
			depth++
		case p.is(")", "]", "end"):
			depth--
		}
	}
}

func (p *parser) skipParentheses() {
	p.expect("(")
	p.skipExpression()
	for p.take(",") {
		p.skipExpression()
	}
	p.expect(")")
}

func (p *parser) skipRest() {
	for p.text != "" {
		p.next()
	}
}

func (p *parser) expect(texts ...string) {
	if !p.take(texts...) {
		p.unexpected()
	}
}

func (p *parser) fail(err error) {
	if p.err == nil {
		*p = parser{kind: sqllex.Space, err: err}
	}
}

func (p *parser) unexpected() {
	if p.text == "" {
		p.fail(invalidAs("42601", "syntax error at end of input"))
	} else {
		p.fail(invalidAs("42601", "syntax error at or near %.50q", p.text))
	}
}

// end expects the end of the text.
func (p *parser) end() {
	for p.is(";") {
		p.next()
	}
	if p.text != "" {
		p.unexpected()
	}
}

// maxItems bounds the columns or tables that a statement names.
const maxItems = 10_000

// list reads one item or more, with a separator between them.
func list[T any](p *parser, separator string, item func() T) []T {
	items := []T{item()}
	for len(items) < maxItems && p.take(separator) {
		items = append(items, item())
	}
	return items
}

func (p *parser) name() name {
	switch {
	case p.kind == sqllex.Quoted && p.text != `""`:
		return name{text: sqllex.Unquote(p.next()), isQuoted: true}
	case p.kind == sqllex.Word && p.isPostgres:
		return name{text: strings.ToLower(p.next())}
	case p.kind == sqllex.Word:
		return name{text: p.next()}
	}
	p.unexpected()
	return name{}
}

// names reads a list in parentheses.
func (p *parser) names() []name {
	p.expect("(")
	names := list(p, ",", p.name)
	p.expect(")")
	return names
}

// path reads a name of at most some parts, which may follow the catalog's name.
func (p *parser) path(parts int) []name {
	path := list(p, ".", p.name)
	if len(path) == parts+1 && path[0].matches("tidemark") {
		path = path[1:]
	}
	if len(path) > parts {
		p.fail(invalidAs("42601", "a table is named table, schema.table or tidemark.schema.table"))
	}
	return path
}

func (p *parser) tableName() tableName { return p.path(2) }

func (p *parser) schemaName() name { return p.path(1)[0] }

// cascade reads the optional last word of a DROP.
func (p *parser) cascade() bool { return !p.take("restrict") && p.take("cascade") }
