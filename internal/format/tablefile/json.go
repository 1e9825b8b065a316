package tablefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
)

// jsonRows reads objects that follow each other or are the elements of an array, on one line each or on several.
type jsonRows struct {
	*textBuffer
	nulls   []string
	absent  arrowtext.Value // of a key that an object lacks
	checker jsonscan.Checker
	inArray bool
	keys    []string
	index   map[string]int
	values  []arrowtext.Value
}

func (r *jsonRows) columns() []string { return r.keys }

func (r *jsonRows) next() ([]arrowtext.Value, int64, error) {
	if err := r.seekObject(); err != nil {
		return nil, r.line, err
	}
	line := r.line
	if err := r.readObject(); err != nil {
		return nil, line, err
	}
	for i := range r.values {
		r.values[i] = r.absent
	}
	i := -1
	for _, member := range r.checker.Members {
		key, v := jsonscan.Unquote(member.Key), arrowtext.JSONValue(member.Value)
		i++
		if i >= len(r.keys) || r.keys[i] != key { // most rows have the keys of the first, in order
			var known bool
			i, known = r.index[key]
			if !known {
				i = len(r.keys)
				key = strings.Clone(key)
				if i == MaxColumns {
					return nil, line, fmt.Errorf("line %d: more than %d different keys", line, MaxColumns)
				}
				r.keys, r.values, r.index[key] = append(r.keys, key), append(r.values, arrowtext.Value{}), i
			}
		}
		if kind := r.values[i].Kind; kind != arrowtext.Null && kind != arrowtext.Omitted {
			return nil, line, fmt.Errorf("line %d, column %s: the key occurs twice", line, arrowtext.Quote(key))
		}
		if slices.Contains(r.nulls, v.Text) {
			v = arrowtext.Value{}
		}
		r.values[i] = v
	}
	return r.values, line, nil
}

// seekObject skips what stands between objects.
func (r *jsonRows) seekObject() error {
	if strings.HasPrefix(r.data, "\n{") { // as after nearly every row
		r.data, r.line = r.data[1:], r.line+1
		return nil
	}
	for {
		rest := strings.TrimLeft(r.data, " \t\r\n,"+byteOrderMark)
		if rest == "" && !r.eof {
			if err := r.fill(); err != nil {
				return err
			}
			continue
		}
		_, _ = r.take(len(r.data) - len(rest)) // valid by construction
		switch {
		case rest == "" && r.inArray:
			return fmt.Errorf("line %d: the array is never closed: %w", r.line, errTruncated)
		case rest == "":
			return io.EOF
		case rest[0] == '{':
			return nil
		case rest[0] == '[' && !r.inArray, rest[0] == ']' && r.inArray:
			r.data, r.inArray = rest[1:], !r.inArray
		default:
			found, _, _ := strings.Cut(rest, "\n")
			return fmt.Errorf("line %d: each row must be a JSON object, found %s", r.line, arrowtext.Quote(found))
		}
	}
}

// stringOrNonFinite finds the NaN and Infinity that Python writes, and the strings within which they mean nothing.
var stringOrNonFinite = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|NaN|-?Infinity`)

// readObject leaves the members of the next object in r.checker.
func (r *jsonRows) readObject() error {
	line := r.line
	end, invalid := r.checker.Check(r.data)
	for errors.Is(invalid, jsonscan.ErrIncomplete) && !r.eof {
		if err := r.fill(); err != nil {
			return err
		}
		end, invalid = r.checker.Check(r.data)
	}
	if invalid != nil {
		_, wrongBytes := utf8.DecodeRuneInString(r.data[end:])
		end += wrongBytes
	}
	text, err := r.take(end)
	if err != nil {
		return err
	}
	if r.checker.HasNonFinite && invalid == nil {
		_, invalid = r.checker.Check(stringOrNonFinite.ReplaceAllStringFunc(text, func(s string) string {
			if s[0] == '"' {
				return s
			}
			return `"` + s + `"`
		}))
	}
	switch {
	case invalid == nil:
		return nil
	case errors.Is(invalid, jsonscan.ErrTooDeep):
		invalid = arrowtext.ErrTooDeep
	default:
		if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(text), new(json.RawMessage))); ok {
			invalid = fmt.Errorf("invalid JSON at byte %d of the object: %w", syntax.Offset, syntax)
		}
	}
	return fmt.Errorf("line %d: %w", line, invalid)
}
