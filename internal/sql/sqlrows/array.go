package sqlrows

import (
	"bytes"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// arrayParser reads an array of one dimension, in braces.
func arrayParser(column arrow.Field, zone *time.Location) Parser {
	t := column.Type.(arrow.ListLikeType)
	parse := NewParser(elementOf(column, t), zone)
	if arrow.IsNested(t.Elem().ID()) {
		parse = jsonParser(t.Elem())
	}
	fixed, isFixed := t.(*arrow.FixedSizeListType)
	maxElements := MaxBytes / rowcodec.NullBytes(t.Elem())
	cells := []byte{}
	return func(row, text []byte) (_ []byte, err error) {
		if text[0] != '{' || text[len(text)-1] != '}' {
			return nil, errValue
		}
		rest := bytes.TrimLeft(text[1:], space)
		list, count := cells[:0], 0
		for hasMore := len(rest) > 1; hasMore; count++ {
			var element []byte
			element, rest, err = cutElement(rest)
			switch {
			case err != nil, count == maxElements, element == nil && !t.ElemField().Nullable:
				return nil, errValue
			case element == nil:
				list = rowcodec.AppendCell(list, nil)
			default:
				if list, err = parse(list, element); err != nil {
					return nil, err
				}
			}
			rest, hasMore = bytes.CutPrefix(rest, []byte(","))
		}
		if string(rest) != "}" || (isFixed && count != int(fixed.Len())) {
			return nil, errValue
		}
		cells = list
		return rowcodec.AppendCell(row, list), nil
	}
}

// cutElement takes a text that ends with a brace. It returns the first element, nil for null, and what follows it.
func cutElement(text []byte) (element, rest []byte, _ error) {
	text = bytes.TrimLeft(text, space)
	if text[0] != '"' {
		end := bytes.IndexAny(text, `,{}"\`)
		element = bytes.TrimRight(text[:end], space)
		if len(element) == 0 {
			return nil, nil, errValue
		}
		if bytes.EqualFold(element, []byte("null")) {
			element = nil
		}
		return element, text[end:], nil
	}
	element = []byte{}
	for at := 1; at < len(text); at++ {
		if text[at] == '"' {
			return element, bytes.TrimLeft(text[at+1:], space), nil
		}
		if text[at] == '\\' {
			at++
		}
		element = append(element, text[at])
	}
	return nil, nil, errValue
}
