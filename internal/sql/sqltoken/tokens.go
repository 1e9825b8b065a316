// Package sqltoken holds the tokens of a statement in PostgreSQL's dialect. They are made once, and then serve the session and the
// parser of writes.
//
// The errors of this package are of the type [*pgtypes.Error].
package sqltoken

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// Token is a word, name, constant, parameter or symbol of a statement.
type Token struct {
	Kind sqllex.Kind
	Text string
	// Gap is the white space and the comments before it.
	Gap string
}

// Is reports whether the token is a keyword, given in lower case, or a symbol.
func (t Token) Is(text string) bool {
	return (t.Kind == sqllex.Word || t.Kind == sqllex.Symbol) && strings.EqualFold(t.Text, text)
}

// IsName reports whether the token is a word, or a name in quotes.
func (t Token) IsName() bool { return t.Kind == sqllex.Word || t.Kind == sqllex.Quoted }

func (t Token) hasEscapes() bool {
	return t.Kind == sqllex.String && (t.Text[0] == 'e' || t.Text[0] == 'E')
}

// Value returns a name or string without its quotes, and a word in lower case.
func (t Token) Value() string {
	switch {
	case t.Kind == sqllex.Word:
		return strings.ToLower(t.Text)
	case t.Kind != sqllex.Quoted && t.Kind != sqllex.String:
		return t.Text
	case t.hasEscapes():
		value, _ := sqllex.Unescape(t.Text) // Tokenize has checked it
		return value
	}
	return sqllex.Unquote(t.Text)
}

// QuoteName returns a name in double quotes.
func QuoteName(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// Tokens is a statement, or the part of it that is not read yet.
type Tokens []Token

// At returns an empty symbol beyond either end.
func (t Tokens) At(i int) Token {
	if i < 0 || i >= len(t) {
		return Token{}
	}
	return t[i]
}

// Begins reports whether the first tokens are these keywords or symbols.
func (t Tokens) Begins(texts ...string) bool {
	for i, text := range texts {
		if !t.At(i).Is(text) {
			return false
		}
	}
	return true
}

// FindOutside returns the first of some keywords that stands outside all parentheses, or "".
func (t Tokens) FindOutside(keywords ...string) string {
	return t.At(t.IndexOutside(keywords...)).Value()
}

// IndexOutside is [Tokens.FindOutside] for the index, or -1.
func (t Tokens) IndexOutside(keywords ...string) int {
	depth := 0
	for i, each := range t {
		switch {
		case each.Is("("):
			depth++
		case each.Is(")"):
			depth--
		case depth == 0 && !t.At(i-1).Is(".") && slices.ContainsFunc(keywords, each.Is):
			return i
		}
	}
	return -1
}

// Take removes the first tokens if they are these keywords or symbols.
func (t *Tokens) Take(texts ...string) bool {
	found := t.Begins(texts...)
	if found {
		*t = (*t)[len(texts):]
	}
	return found
}

// Next removes the first token.
func (t *Tokens) Next() Token {
	first := t.At(0)
	*t = (*t)[min(1, len(*t)):]
	return first
}

// End returns an error unless all tokens were read.
func (t Tokens) End() error {
	if len(t) == 0 {
		return nil
	}
	return t.Unexpected()
}

// Unexpected returns the syntax error for the first token, or for the end.
func (t Tokens) Unexpected() error {
	if len(t) == 0 {
		return errorf("42601", "syntax error at end of input")
	}
	return errorf("42601", "syntax error at or near %.50q", t[0].Text)
}

// Written returns the text with its white space and comments.
func (t Tokens) Written() string {
	var text strings.Builder
	for _, each := range t {
		text.WriteString(each.Gap)
		text.WriteString(each.Text)
	}
	return text.String()
}

// String leaves out the comments.
func (t Tokens) String() string {
	var text strings.Builder
	for _, each := range t {
		if strings.Contains(each.Gap, "\n") {
			text.WriteByte('\n')
		} else if each.Gap != "" {
			text.WriteByte(' ')
		}
		text.WriteString(each.Text)
	}
	return strings.TrimLeft(text.String(), " \n")
}

// Number returns the index of a parameter, or -1.
func (t Token) Number() int {
	n, err := strconv.Atoi(t.Text[1:])
	if err != nil {
		return -1
	}
	return n - 1
}

// IsCopyFrom reports whether a statement is a COPY that stores rows.
func (t Tokens) IsCopyFrom() bool {
	return t.Begins("copy") && !t.At(1).Is("(") && slices.ContainsFunc(t, func(each Token) bool { return each.Is("from") })
}

func errorf(code, format string, args ...any) error {
	return &pgtypes.Error{Code: code, Message: fmt.Sprintf(format, args...)}
}
