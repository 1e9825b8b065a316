package pgserver

import (
	"strings"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/sql/sqlquery"
)

type tokenKind uint8

const (
	symbolToken tokenKind = iota // one character, or ::
	wordToken
	quotedToken // a name in double quotes
	stringToken
	numberToken
	parameterToken // such as $1
)

type token struct {
	kind tokenKind
	text string
	// gap is what stands before it: nothing, a space or a line break. Comments count as spaces.
	gap string
}

// is reports whether the token is a keyword, given in lower case, or a symbol.
func (t token) is(text string) bool {
	return (t.kind == wordToken || t.kind == symbolToken) && strings.EqualFold(t.text, text)
}

func (t token) isName() bool { return t.kind == wordToken || t.kind == quotedToken }

var escapes = strings.NewReplacer(`''`, `'`, `\'`, `'`, `\\`, `\`, `\t`, "\t", `\n`, "\n", `\r`, "\r")

// value returns a name or string without its quotes, and a word in lower case.
func (t token) value() string {
	switch {
	case t.kind == wordToken:
		return strings.ToLower(t.text)
	case t.kind != quotedToken && t.kind != stringToken:
		return t.text
	case t.text[0] == '$':
		tag := strings.IndexByte(t.text[1:], '$') + 2
		return t.text[tag : len(t.text)-tag]
	case t.text[0] == 'e' || t.text[0] == 'E':
		return escapes.Replace(t.text[2 : len(t.text)-1])
	}
	quote := t.text[:1]
	return strings.ReplaceAll(t.text[1:len(t.text)-1], quote+quote, quote)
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

// begins reports whether the first tokens are these keywords or symbols.
func (t tokens) begins(texts ...string) bool {
	for i, text := range texts {
		if !t.at(i).is(text) {
			return false
		}
	}
	return true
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

func (t tokens) String() string {
	var text strings.Builder
	for _, each := range t {
		text.WriteString(each.gap)
		text.WriteString(each.text)
	}
	return strings.TrimLeft(text.String(), " \n")
}

// split returns the statements of a text that are not empty, without their semicolons.
func split(text string) (statements []tokens, _ error) {
	if err := sqlquery.CheckText(text); err != nil {
		if !utf8.ValidString(text) {
			return nil, errorf("22021", "%v", err)
		}
		return nil, errorf("54000", "%v", err)
	}
	var current tokens
	for gap := ""; text != ""; {
		if n := gapLength(text); n > 0 {
			if strings.Contains(text[:n], "\n") {
				gap = "\n"
			} else if gap == "" {
				gap = " "
			}
			text = text[n:]
			continue
		}
		kind, n := firstToken(text)
		if n < 0 {
			return nil, errorf("42601", "unterminated quotes or comment at %.50q", text)
		}
		if text[:n] != ";" {
			current = append(current, token{kind: kind, text: text[:n], gap: gap})
		} else if len(current) > 0 {
			statements = append(statements, current)
			current = nil
		}
		gap = ""
		text = text[n:]
	}
	if len(current) > 0 {
		statements = append(statements, current)
	}
	return statements, nil
}

// gapLength returns the length of the white space or complete comment that begins a text.
func gapLength(text string) int {
	if strings.HasPrefix(text, "--") {
		return span(text, 0, func(c byte) bool { return c != '\r' && c != '\n' })
	}
	if !strings.HasPrefix(text, "/*") {
		return len(text) - len(strings.TrimLeft(text, " \t\r\n\f\v"))
	}
	for i, depth := 0, 0; i+1 < len(text); i++ {
		switch text[i : i+2] {
		case "/*":
			depth++
			i++
		case "*/":
			depth--
			i++
		}
		if depth == 0 {
			return i + 1
		}
	}
	return 0
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func isLetter(c byte) bool { return c == '_' || c >= utf8.RuneSelf || (c|0x20 >= 'a' && c|0x20 <= 'z') }

func isAlphanumeric(c byte) bool { return isLetter(c) || isDigit(c) }

// span returns the index of the first byte from start on that does not belong.
func span(text string, start int, belongs func(byte) bool) int {
	for start < len(text) && belongs(text[start]) {
		start++
	}
	return start
}

// firstToken returns the length -1 for a token that does not end.
func firstToken(text string) (_ tokenKind, length int) {
	switch c := text[0]; {
	case c == '\'':
		return stringToken, quotedLength(text, 0, false)
	case c == '"':
		return quotedToken, quotedLength(text, 0, false)
	case strings.HasPrefix(text, "e'") || strings.HasPrefix(text, "E'"):
		return stringToken, quotedLength(text, 1, true)
	case isLetter(c):
		return wordToken, span(text, 0, func(c byte) bool { return isAlphanumeric(c) || c == '$' })
	case isDigit(c):
		return numberToken, span(text, 0, func(c byte) bool { return isDigit(c) || c == '.' })
	case c == '$':
		if end := span(text, 1, isDigit); end > 1 {
			return parameterToken, end
		}
		end := span(text, 1, isAlphanumeric)
		if !strings.HasPrefix(text[end:], "$") {
			return symbolToken, 1
		}
		tag := text[:end+1]
		if size := strings.Index(text[len(tag):], tag); size >= 0 {
			return stringToken, size + 2*len(tag)
		}
		return stringToken, -1
	case strings.HasPrefix(text, "/*"):
		return symbolToken, -1
	case strings.HasPrefix(text, "::"):
		return symbolToken, 2
	}
	return symbolToken, 1
}

// quotedLength takes the quote at text[start].
func quotedLength(text string, start int, hasEscapes bool) int {
	quote := text[start]
	for i := start + 1; i < len(text); i++ {
		isDoubled := text[i] == quote && i+1 < len(text) && text[i+1] == quote
		if isDoubled || (hasEscapes && text[i] == '\\') {
			i++
		} else if text[i] == quote {
			return i + 1
		}
	}
	return -1
}
