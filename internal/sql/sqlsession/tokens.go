package sqlsession

import (
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
	"github.com/tidemark-io/tidemark/internal/sql/sqlwrite"
)

const (
	symbolToken    = sqllex.Symbol
	wordToken      = sqllex.Word
	quotedToken    = sqllex.Quoted
	stringToken    = sqllex.String
	numberToken    = sqllex.Number
	parameterToken = sqllex.Parameter
	// longToken has the whole text of an INSERT of constants that is too long for a worker. Its tokens would take 40 times the memory.
	longToken = sqllex.Unclosed
)

type token struct {
	kind sqllex.Kind
	text string
	// gap is the white space and the comments before it.
	gap string
}

// is reports whether the token is a keyword, given in lower case, or a symbol.
func (t token) is(text string) bool {
	return (t.kind == wordToken || t.kind == symbolToken) && strings.EqualFold(t.text, text)
}

func (t token) isName() bool { return t.kind == wordToken || t.kind == quotedToken }

func (t token) hasEscapes() bool {
	return t.kind == stringToken && (t.text[0] == 'e' || t.text[0] == 'E')
}

// value returns a name or string without its quotes, and a word in lower case.
func (t token) value() string {
	switch {
	case t.kind == wordToken:
		return strings.ToLower(t.text)
	case t.kind != quotedToken && t.kind != stringToken:
		return t.text
	case t.hasEscapes():
		value, _ := sqllex.Unescape(t.text) // split has checked it
		return value
	}
	return sqllex.Unquote(t.text)
}

func quoteName(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// tokens is a statement, or the part of it that is not read yet.
type tokens []token

// at returns an empty symbol beyond either end.
func (t tokens) at(i int) token {
	if i < 0 || i >= len(t) {
		return token{}
	}
	return t[i]
}

func (t tokens) isLong() bool { return t.at(1).kind == longToken }

// begins reports whether the first tokens are these keywords or symbols.
func (t tokens) begins(texts ...string) bool {
	for i, text := range texts {
		if !t.at(i).is(text) {
			return false
		}
	}
	return true
}

// findOutside returns the first of some keywords that stands outside all parentheses, or "".
func (t tokens) findOutside(keywords ...string) string {
	return t.at(t.indexOutside(keywords...)).value()
}

// indexOutside is [tokens.findOutside] for the index, or -1.
func (t tokens) indexOutside(keywords ...string) int {
	depth := 0
	for i, each := range t {
		switch {
		case each.is("("):
			depth++
		case each.is(")"):
			depth--
		case depth == 0 && !t.at(i-1).is(".") && slices.ContainsFunc(keywords, each.is):
			return i
		}
	}
	return -1
}

// take removes the first tokens if they are these keywords or symbols.
func (t *tokens) take(texts ...string) bool {
	found := t.begins(texts...)
	if found {
		*t = (*t)[len(texts):]
	}
	return found
}

// next removes the first token.
func (t *tokens) next() token {
	first := t.at(0)
	*t = (*t)[min(1, len(*t)):]
	return first
}

// end returns an error unless all tokens were read.
func (t tokens) end() error {
	if len(t) == 0 {
		return nil
	}
	return t.unexpected()
}

func (t tokens) unexpected() error {
	if len(t) == 0 {
		return errorf("42601", "syntax error at end of input")
	}
	return errorf("42601", "syntax error at or near %.50q", t[0].text)
}

func (t tokens) written() string {
	if t.isLong() {
		return t[1].text
	}
	var text strings.Builder
	for _, each := range t {
		text.WriteString(each.gap)
		text.WriteString(each.text)
	}
	return text.String()
}

// String leaves out the comments.
func (t tokens) String() string {
	var text strings.Builder
	for _, each := range t {
		if strings.Contains(each.gap, "\n") {
			text.WriteByte('\n')
		} else if each.gap != "" {
			text.WriteByte(' ')
		}
		text.WriteString(each.text)
	}
	return strings.TrimLeft(text.String(), " \n")
}

// splitQuery is [split] for a simple query, whose statements may together be longer than a single one. So it makes the tokens of one
// at a time. An empty query has one empty statement.
func splitQuery(text string) (count int, _ iter.Seq2[tokens, error], _ error) {
	for _, err := range statementTexts(text) {
		if err != nil {
			return 0, nil, err
		}
		count++
	}
	return count, func(yield func(tokens, error) bool) {
		if count == 0 {
			yield(nil, nil)
		}
		for each := range statementTexts(text) { //nolint:errcheck // the loop above has checked them
			statements, err := split(each)
			if !yield(slices.Concat(statements...), err) {
				return
			}
		}
	}, nil
}

// statementTexts divides a text at its semicolons. It leaves out the parts that have only space, unless there is no semicolon.
func statementTexts(text string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if !strings.Contains(strings.TrimRight(text, "; \n"), ";") {
			yield(text, nil)
			return
		}
		start, isEmpty := 0, true
		for at := 0; at < len(text); {
			kind, length := sqllex.Statement.First(text[at:])
			switch {
			case kind == sqllex.Unclosed:
				yield("", errUnclosed(text[at:]))
				return
			case text[at] == ';':
				if !isEmpty && !yield(text[start:at], nil) {
					return
				}
				start, isEmpty = at+1, true
			case kind != sqllex.Space:
				isEmpty = false
			}
			at += length
		}
		if !isEmpty {
			yield(text[start:], nil)
		}
	}
}

func errUnclosed(text string) error {
	return errorf("42601", "unterminated quotes or comment at %.50q", text)
}

// split returns the statements of a text that are not empty, without their semicolons.
func split(text string) (statements []tokens, _ error) {
	if err := sqlquery.CheckText(text); err != nil {
		if !utf8.ValidString(text) {
			return nil, errorf("22021", "%v", err)
		}
		if sqlwrite.Parse(text, true) != nil {
			return []tokens{{{kind: wordToken, text: "insert"}, {kind: longToken, text: text}}}, nil
		}
		return nil, errorf("54000", "%v", err)
	}
	var current tokens
	for gap := 0; gap < len(text); {
		kind, length := sqllex.Statement.First(text[gap:])
		if kind == sqllex.Space {
			gap += length
			continue
		}
		if kind == sqllex.Unclosed {
			return nil, errUnclosed(text[gap:])
		}
		next := token{kind: kind, text: text[gap : gap+length], gap: text[:gap]}
		if next.hasEscapes() {
			if _, err := sqllex.Unescape(next.text); err != nil {
				return nil, errorf("22025", "%v: %.50s", err, next.text)
			}
		}
		if !next.is(";") {
			current = append(current, next)
		} else if len(current) > 0 {
			statements = append(statements, current)
			current = nil
		}
		text = text[gap+length:]
		gap = 0
	}
	if len(current) > 0 {
		statements = append(statements, current)
	}
	return statements, nil
}
