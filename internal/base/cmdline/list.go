package cmdline

import (
	"encoding/json"
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Syntax says what the items of a list can hold. With any of them, commas, line breaks and tabs separate items, spaces around an
// item are dropped, and so are quotes around it and brackets around the list. A JSON array of strings is a list too.
type Syntax struct {
	separators  string
	nests       bool // separators within brackets belong to the item
	keepsQuotes bool // double quotes belong to the item, and may stand anywhere in it
}

var (
	// Names can hold spaces, as those of columns do. A name with a separator or a double quote is quoted as in CSV.
	Names = Syntax{separators: ",\n\r\t"}
	// Words hold no spaces or semicolons, so those separate too: numbers, addresses, topics and patterns of topics.
	Words = Syntax{separators: ",\n\r\t ;\u00a0", nests: true}
	// Paths have double quotes of their own, as in user."first name".
	Paths = Syntax{separators: Names.separators, keepsQuotes: true}
)

// The opening quotes and brackets.
const (
	quotes   = "\"'`“‘"
	brackets = "([{"
)

var closers = map[rune]string{'"': `"`, '\'': "'", '`': "`", '“': "”", '‘': "’", '(': ")", '[': "]", '{': "}"}

var (
	errNoItems = errors.New("the list has no items")
	errQuotes  = errors.New(`double quotes must enclose a whole item, and are doubled within it, as in "5"" disk"`)
)

// Split returns the items of a list. Only the empty text has none; one of nothing but separators is an error.
func (s Syntax) Split(text string) ([]string, error) {
	if text == "" {
		return nil, nil
	}
	rest := trim(text)
	var items []string
	if json.Unmarshal([]byte(rest), &items) == nil && len(items) > 0 {
		return items, nil
	}
	items = nil
	rest = s.withoutBrackets(rest)
	for {
		rest = strings.TrimLeftFunc(rest, func(r rune) bool { return isBlank(r) || s.separates(r) })
		if rest == "" {
			break
		}
		item, after, err := s.cut(rest)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
		rest = after
	}
	if len(items) == 0 {
		return nil, errNoItems
	}
	return items, nil
}

// isBlank includes the byte order mark and the space without width, which come along with copied text.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' }

func trim(text string) string { return strings.TrimFunc(text, isBlank) }

func (s Syntax) separates(r rune) bool { return strings.ContainsRune(s.separators, r) }

// withoutBrackets drops the brackets of (a, b) and ['a'], but not those of [::1] or (a|b).
func (s Syntax) withoutBrackets(text string) string {
	if text == "" || bracketed(text) != len(text) {
		return text
	}
	inner := text[1 : len(text)-1]
	if inner == "" || strings.ContainsAny(inner, Names.separators+quotes) {
		return inner
	}
	return text
}

// bracketed returns the length of the bracket that text begins with, up to its end, or 0 if there is none or it stays open.
func bracketed(text string) int {
	if !strings.ContainsAny(text[:1], brackets) {
		return 0
	}
	opener, closer := text[0], closers[rune(text[0])][0]
	depth := 0
	for i := range len(text) {
		switch text[i] {
		case opener:
			depth++
		case closer:
			depth--
		}
		if depth == 0 {
			return i + 1
		}
	}
	return 0
}

// cut returns the item that text begins with, and what follows it.
func (s Syntax) cut(text string) (item, rest string, err error) {
	if item, rest, ok := s.cutQuoted(text); ok {
		return item, rest, nil
	}
	inQuotes := false
	skipTo := 0
	for at, r := range text {
		switch {
		case at < skipTo:
		case r == '"' && !s.keepsQuotes:
			return "", "", errQuotes
		case r == '"':
			inQuotes = !inQuotes
		case s.separates(r) && !inQuotes:
			return trim(text[:at]), text[at:], nil
		case s.nests:
			skipTo = at + bracketed(text[at:])
		}
	}
	return trim(text), "", nil
}

// cutQuoted is cut for an item that is wholly in quotes. Within them, the closing quote is doubled.
func (s Syntax) cutQuoted(text string) (item, rest string, ok bool) {
	opener, size := utf8.DecodeRuneInString(text)
	if !strings.ContainsRune(quotes, opener) || (opener == '"' && s.keepsQuotes) {
		return "", "", false
	}
	closer := closers[opener]
	rest = text[size:]
	for {
		part, after, closed := strings.Cut(rest, closer)
		if !closed {
			return "", "", false
		}
		item += part
		after, doubled := strings.CutPrefix(after, closer)
		rest = after
		if !doubled {
			break
		}
		item += closer
	}
	rest = strings.TrimLeftFunc(rest, func(r rune) bool { return isBlank(r) && !s.separates(r) })
	next, _ := utf8.DecodeRuneInString(rest)
	return item, rest, rest == "" || s.separates(next)
}
