package arrowtext

import (
	"cmp"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// defaultKey repeats tableschema.DefaultKey, because the tests of that package import this one.
const defaultKey = "tidemark.default"

// nestedParser returns the parser of JSON for a list, map or struct builder, and nil for any other.
func nestedParser(b array.Builder, style Style) Parser {
	var parse Parser
	hasShape := Value.IsObject
	switch b := b.(type) {
	case *array.StructBuilder:
		parse = structParser(b, style)
	case *array.MapBuilder:
		parse = mapParser(b, style)
	case array.ListLikeBuilder:
		parse, hasShape = listParser(b, style), Value.isArray
	default:
		return nil
	}
	return func(v Value) error {
		if v.Kind != JSON {
			if parsed, err := ParseJSON(v.Text); err == nil {
				v = parsed
			}
		}
		if !hasShape(v) {
			return refuse(b, v, errSyntax)
		}
		return parse(v)
	}
}

// structParser gives a field that an object lacks its default, or null.
func structParser(b *array.StructBuilder, style Style) Parser {
	t := b.Type().(*arrow.StructType)
	parsers, values := make([]Parser, t.NumFields()), make([]Value, t.NumFields())
	defaults, isGiven := make([]Value, t.NumFields()), make([]bool, t.NumFields())
	for i, f := range t.Fields() {
		parsers[i] = NewParser(b.FieldBuilder(i), f.Nullable, style)
		if text, _ := f.Metadata.GetValue(defaultKey); text != "" {
			defaults[i], _ = ParseJSON(text) // a table's defaults were checked when it got them
		}
	}
	return func(v Value) (first error) {
		copy(values, defaults)
		clear(isGiven)
		for key, member := range v.Members {
			switch i, known := t.FieldIdx(key); {
			case !known && style.IgnoreExtra:
			case !known:
				first = cmp.Or(first, fmt.Errorf("unknown field %s; add it with 'tidemark table alter --widen', or leave it out with --ignore-extra", Quote(key)))
			case isGiven[i] && values[i].Kind != Null:
				first = cmp.Or(first, fmt.Errorf("field %s occurs twice", Quote(key)))
			default:
				values[i] = member
				isGiven[i] = true
			}
		}
		b.Append(true)
		for i, parse := range parsers {
			if err := parse(values[i]); err != nil && first == nil {
				first = fmt.Errorf("field %q: %w", t.Field(i).Name, err)
			}
		}
		return first
	}
}

func mapParser(b *array.MapBuilder, style Style) Parser {
	parseKey := NewParser(b.KeyBuilder(), false, style)
	parseItem := NewParser(b.ItemBuilder(), b.Type().(*arrow.MapType).ItemField().Nullable, style)
	return func(v Value) (first error) {
		b.Append(true)
		for key, item := range v.Members {
			first = cmp.Or(first, parseKey(Value{key, String}), parseItem(item))
		}
		return first
	}
}

func listParser(b array.ListLikeBuilder, style Style) Parser {
	parse := NewParser(b.ValueBuilder(), b.Type().(arrow.ListLikeType).ElemField().Nullable, style)
	fixed, _ := b.Type().(*arrow.FixedSizeListType)
	return func(v Value) (first error) {
		if fixed != nil {
			left := fixed.Len()
			for range v.Members {
				left--
			}
			if left != 0 {
				return refuse(b, v, errSyntax)
			}
		}
		b.Append(true)
		for _, element := range v.Members {
			first = cmp.Or(first, parse(element))
		}
		return first
	}
}
