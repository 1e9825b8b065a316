package sqltoken

import (
	"iter"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// Split divides a text at its semicolons. It leaves out the parts that have only space, unless there is no semicolon.
func Split(text string) iter.Seq2[string, error] {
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

// Tokenize returns the tokens of a text that has at most one statement, without its semicolons.
func Tokenize(text string) (statement Tokens, err error) {
	end := 0 // of the last token, or of the semicolon before the statement
	hasEnded := false
	for at := 0; at < len(text); {
		kind, length := sqllex.Statement.First(text[at:])
		next := Token{Kind: kind, Text: text[at : at+length], Gap: text[end:at]}
		at += length
		switch {
		case kind == sqllex.Space:
		case kind == sqllex.Unclosed:
			return nil, errUnclosed(next.Text)
		case next.Is(";") && len(statement) == 0:
			end = at
		case next.Is(";"):
			hasEnded = true
		case hasEnded:
			return nil, errorf("42601", "cannot insert multiple commands into a prepared statement")
		default:
			if next, err = next.withCheckedEscapes(); err != nil {
				return nil, err
			}
			statement = append(statement, next)
			end = at
		}
	}
	return statement, nil
}

// withCheckedEscapes also joins the parts of a continued string, for DuckDB.
func (t Token) withCheckedEscapes() (Token, error) {
	if !t.hasEscapes() {
		return t, nil
	}
	value, err := sqllex.Unescape(t.Text)
	if err != nil {
		return t, errorf("22025", "%v: %.50s", err, t.Text)
	}
	if sqllex.IsContinued(t.Text) {
		t.Text = "E'" + escapes.Replace(value) + "'"
	}
	return t, nil
}

var escapes = strings.NewReplacer(`\`, `\\`, "'", "''")
