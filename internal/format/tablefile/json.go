package tablefile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// jsonRows reads objects that follow each other or are the elements of an array, on one line each or on several.
type jsonRows struct {
	*textBuffer
	nulls   []string
	absent  arrowtext.Value // of a key that an object lacks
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
	object, err := r.object()
	if err != nil {
		return nil, line, err
	}
	for i := range r.values {
		r.values[i] = r.absent
	}
	i := -1
	for key, v := range object.Members {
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

// objectEnd returns the length of the object at the start of data, or of a prefix that is already invalid; 0 if it needs more.
func objectEnd(data string) int {
	depth, quoted, last := 0, false, byte(':')
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case quoted:
			if c == '\n' {
				return i + 1
			}
			quoted = c != '"'
			if c == '\\' {
				i++
			}
		case c == '{' && last != ':' && last != ',' && last != '[': // the next row, after one that was cut off
			return i + 1
		case c == '{':
			depth, last = depth+1, c
		case c == '}':
			depth--
			last = c
			if depth == 0 {
				return i + 1
			}
		case c > ' ':
			quoted, last = c == '"', c
		}
	}
	return 0
}

// stringOrNonFinite finds the NaN and Infinity that Python writes, and the strings within which they mean nothing.
var stringOrNonFinite = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|NaN|-?Infinity`)

func (r *jsonRows) object() (arrowtext.Value, error) {
	line, end := r.line, objectEnd(r.data)
	for ; end == 0 && !r.eof; end = objectEnd(r.data) {
		if err := r.fill(); err != nil {
			return arrowtext.Value{}, err
		}
	}
	if end == 0 {
		end = len(r.data)
	}
	text, err := r.take(end)
	if err != nil {
		return arrowtext.Value{}, err
	}
	v, err := arrowtext.ParseJSON(text)
	if err != nil {
		v, err = arrowtext.ParseJSON(stringOrNonFinite.ReplaceAllStringFunc(text, func(s string) string {
			if s[0] == '"' {
				return s
			}
			return `"` + s + `"`
		}))
	}
	var syntax *json.SyntaxError
	switch {
	case err == nil:
		return v, nil
	case errors.As(json.Unmarshal([]byte(text), new(json.RawMessage)), &syntax):
		return v, fmt.Errorf("line %d: invalid JSON at byte %d of the object: %w", line, syntax.Offset, syntax)
	}
	return v, fmt.Errorf("line %d: %w", line, err)
}
