// Package sqllex divides SQL into tokens. It is the server's only lexer, for statements and for filters. The Python package uses
// DuckDB's.
package sqllex

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Kind is the class of a token.
type Kind uint8

// The kinds of tokens.
const (
	Symbol    Kind = iota // one character, or one of <= >= <> != == ::
	Space                 // white space or a comment
	Word                  // a keyword, or a name without quotes
	Quoted                // a name in quotes
	String                // a text in quotes
	Number                // without its sign
	Bytes                 // such as X'00ff', only in a filter
	Parameter             // such as $1, only in a statement
	Unclosed              // the start of quotes or of a comment that does not end
)

// Dialect chooses between the rules that differ.
type Dialect uint8

const (
	// Statement has the rules of PostgreSQL and DuckDB: comments nest, and strings may have an E or dollar quotes.
	Statement Dialect = iota
	// Filter has the rules of stored filters: a comment may end with the text, and names may be in backticks.
	Filter
)

// First returns the kind of the token that begins a text, and its length in bytes, which is at least 1. The text must not be empty.
func (d Dialect) First(text string) (_ Kind, length int) {
	own := firstOfStatement
	if d == Filter {
		own = firstOfFilter
	}
	if kind, length := own(text); length > 0 {
		return kind, length
	}
	first, size := utf8.DecodeRuneInString(text)
	switch {
	case isSpace(first):
		return Space, span(text, 0, isSpace)
	case first == '\'':
		return quoted(String, text, 0, false)
	case first == '"':
		return quoted(Quoted, text, 0, false)
	case isDigit(first), first == '.' && span(text, 1, isDigit) > 1:
		return Number, numberLength(text)
	}
	switch text[:min(2, len(text))] {
	case "<=", ">=", "<>", "!=", "==", "::":
		return Symbol, 2
	}
	return Symbol, size
}

// firstOfStatement returns the length 0 for a token that both dialects have, and so does firstOfFilter.
func firstOfStatement(text string) (_ Kind, length int) {
	switch {
	case strings.HasPrefix(text, "--"):
		return Space, span(text, 0, isWithinLine)
	case strings.HasPrefix(text, "/*"):
		return nestedComment(text)
	case strings.HasPrefix(text, "e'"), strings.HasPrefix(text, "E'"):
		return escapeString(text)
	case isLetter(rune(text[0])):
		return Word, span(text, 0, func(r rune) bool { return isAlphanumeric(r) || r == '$' })
	case text[0] == '$':
		return afterDollar(text)
	}
	return Symbol, 0
}

func firstOfFilter(text string) (_ Kind, length int) {
	first, _ := utf8.DecodeRuneInString(text)
	switch {
	case strings.HasPrefix(text, "--"):
		return Space, span(text, 0, func(r rune) bool { return r != '\n' })
	case strings.HasPrefix(text, "/*"):
		_, rest, _ := strings.Cut(text[2:], "*/")
		return Space, len(text) - len(rest)
	case first == '`':
		return quoted(Quoted, text, 0, false)
	case strings.HasPrefix(text, "x'"), strings.HasPrefix(text, "X'"):
		if _, rest, isClosed := strings.Cut(text[2:], "'"); isClosed {
			return Bytes, len(text) - len(rest)
		}
		return Word, 1
	case first == '_', unicode.IsLetter(first):
		return Word, span(text, 0, func(r rune) bool { return r == '_' || r == '$' || unicode.In(r, unicode.L, unicode.M, unicode.N) })
	}
	return Symbol, 0
}

// escapeString takes a text that begins with E'. The parts that continue it on later lines have escapes too, so they belong to its token.
func escapeString(text string) (kind Kind, length int) {
	kind, length = quoted(String, text, 1, true)
	for kind == String {
		gap := continuation(text[length:])
		if gap == 0 {
			return kind, length
		}
		kind, length = quoted(String, text, length+gap, true)
	}
	return Unclosed, len("E'")
}

// continuation takes the text after a string. If the next token is a string that continues it, it returns the length of the white space
// and the line comments between them, which have a line break. Otherwise it returns 0.
func continuation(text string) (gap int) {
	gap = span(text, 0, isSpace)
	for strings.HasPrefix(text[gap:], "--") {
		gap = span(text, span(text, gap, isWithinLine), isSpace)
	}
	if !strings.HasPrefix(text[gap:], "'") || !strings.ContainsAny(text[:gap], "\r\n") {
		return 0
	}
	return gap
}

func isWithinLine(r rune) bool { return r != '\r' && r != '\n' }

func nestedComment(text string) (_ Kind, length int) {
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
			return Space, i + 1
		}
	}
	return Unclosed, len("/*")
}

func afterDollar(text string) (_ Kind, length int) {
	if end := span(text, 1, isDigit); end > 1 {
		return Parameter, end
	}
	end := span(text, 1, isAlphanumeric)
	if !strings.HasPrefix(text[end:], "$") {
		return Symbol, 1
	}
	tag := text[:end+1]
	if size := strings.Index(text[len(tag):], tag); size >= 0 {
		return String, size + 2*len(tag)
	}
	return Unclosed, len(tag)
}

// quoted takes the quote at text[start].
func quoted(kind Kind, text string, start int, hasEscapes bool) (_ Kind, length int) {
	quote := text[start]
	for i := start + 1; i < len(text); i++ {
		isDoubled := text[i] == quote && i+1 < len(text) && text[i+1] == quote
		if isDoubled || (hasEscapes && text[i] == '\\') {
			i++
		} else if text[i] == quote {
			return kind, i + 1
		}
	}
	return Unclosed, start + 1
}

func numberLength(text string) int {
	has := func(at int, oneOf string) bool { return at < len(text) && strings.IndexByte(oneOf, text[at]) >= 0 }
	end := span(text, 0, isDigit)
	if has(end, ".") {
		end = span(text, end+1, isDigit)
	}
	if !has(end, "eE") {
		return end
	}
	exponent := end + 1
	if has(exponent, "+-") {
		exponent++
	}
	if last := span(text, exponent, isDigit); last > exponent {
		return last
	}
	return end
}

// span returns the index of the first character from start on that does not belong.
func span(text string, start int, belongs func(rune) bool) int {
	return len(text) - len(strings.TrimLeftFunc(text[start:], belongs))
}

func isSpace(r rune) bool { return r == ' ' || (r >= '\t' && r <= '\r') }

func isDigit(r rune) bool { return r >= '0' && r <= '9' }

func isLetter(r rune) bool { return r == '_' || r >= utf8.RuneSelf || (r|0x20 >= 'a' && r|0x20 <= 'z') }

func isAlphanumeric(r rune) bool { return isLetter(r) || isDigit(r) }
