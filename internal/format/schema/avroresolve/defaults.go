package avroresolve

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

var errNoDefault = fmt.Errorf("%w: the writer lacks it, and it has no default of its type", ErrMismatch)

// Default returns the encoding of a field's default. limit is as for [Resolution.Append].
func Default(f avrotype.Field, limit int) ([]byte, error) {
	c := converter{left: limit}
	err := c.fieldDefault(f, 0)
	return c.out, err
}

func (c *converter) fieldDefault(f avrotype.Field, depth int) error {
	if !f.HasDefault {
		return errNoDefault
	}
	return c.appendDefault(f.Type, f.Default, depth)
}

// appendDefault encodes a value in the form of [avrotype.Field.Default].
func (c *converter) appendDefault(t *avrotype.Type, value any, depth int) error {
	if err := c.spend(1, depth); err != nil {
		return err
	}
	if t.Kind == "union" {
		return c.appendBranch(t, value, depth)
	}
	switch value := value.(type) {
	case []any:
		if t.Kind == "array" {
			return c.appendArray(t, value, depth)
		}
	case map[string]any:
		if t.Kind == "map" {
			return c.appendMap(t, value, depth)
		}
		if t.Kind == "record" {
			return c.appendRecord(t, value, depth)
		}
	default:
		before := len(c.out)
		if c.appendScalar(t, value) {
			return c.spend(len(c.out)-before, depth)
		}
	}
	return errNoDefault
}

// appendScalar reports whether the value is one of the type.
func (c *converter) appendScalar(t *avrotype.Type, value any) bool {
	switch value := value.(type) {
	case nil:
		return t.Kind == "null"
	case bool:
		c.out = append(c.out, 0)
		if value {
			c.out[len(c.out)-1] = 1
		}
		return t.Kind == "boolean"
	case int32:
		c.out = binary.AppendVarint(c.out, int64(value))
		return t.Kind == "int"
	case int64:
		c.out = binary.AppendVarint(c.out, value)
		return t.Kind == "long"
	case float32:
		c.appendFloat(t, float64(value))
		return t.Kind == "float"
	case float64:
		c.appendFloat(t, value)
		return t.Kind == "double"
	case string:
		if at := slices.Index(t.Symbols, value); at >= 0 {
			c.out = binary.AppendVarint(c.out, int64(at))
			return true
		}
		c.out = append(binary.AppendVarint(c.out, int64(len(value))), value...)
		return t.Kind == "string"
	case []byte:
		if t.Kind == "fixed" {
			c.out = append(c.out, value...)
			return len(value) == t.Size
		}
		c.out = append(binary.AppendVarint(c.out, int64(len(value))), value...)
		return t.Kind == "bytes"
	}
	return false
}

// appendBranch takes the first branch that the value fits.
func (c *converter) appendBranch(t *avrotype.Type, value any, depth int) error {
	start := len(c.out)
	for i, branch := range t.Branches {
		c.out = binary.AppendVarint(c.out[:start], int64(i))
		if err := c.appendDefault(branch, value, depth+1); !errors.Is(err, errNoDefault) {
			return err
		}
	}
	return errNoDefault
}

func (c *converter) appendArray(t *avrotype.Type, elements []any, depth int) error {
	if len(elements) > 0 {
		c.out = binary.AppendVarint(c.out, int64(len(elements)))
	}
	for _, element := range elements {
		if err := c.appendDefault(t.Element, element, depth+1); err != nil {
			return err
		}
	}
	c.out = append(c.out, 0)
	return nil
}

func (c *converter) appendMap(t *avrotype.Type, entries map[string]any, depth int) error {
	if len(entries) > 0 {
		c.out = binary.AppendVarint(c.out, int64(len(entries)))
	}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		if err := c.appendDefault(mapKey, key, depth); err != nil {
			return err
		}
		if err := c.appendDefault(t.Element, entries[key], depth+1); err != nil {
			return err
		}
	}
	c.out = append(c.out, 0)
	return nil
}

func (c *converter) appendRecord(t *avrotype.Type, members map[string]any, depth int) error {
	for _, f := range t.Fields {
		if member, given := members[f.Name]; given {
			f.Default = member
			f.HasDefault = true
		}
		if err := c.fieldDefault(f, depth+1); err != nil {
			return err
		}
	}
	return nil
}
