package avroresolve

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/schema/avrotype"
)

// maxDepth counts every type around a value, also unions and arrays.
const maxDepth = 500

var (
	errTruncated = errors.New("the record ends in the middle of a value")
	errExpands   = errors.New("the record declares more values than its size allows")
	errTooDeep   = errors.New("the record nests too deep")
)

// Append appends the reader's encoding of a value that the writer has encoded. It fails instead of rounding a number or a time.
// limit bounds the values that it visits and the bytes that it appends. Whether the result is valid, such as UTF-8 in a string,
// is for its decoder to check.
func (r *Resolution) Append(dst, data []byte, limit int) ([]byte, error) {
	c := converter{in: data, out: dst, left: limit}
	err := c.convert(r.root, 0)
	if err == nil && len(c.in) > 0 {
		err = fmt.Errorf("%d bytes are left after the last field", len(c.in))
	}
	return c.out, err
}

type converter struct {
	in, out []byte
	left    int
	starts  [][]byte // a stack: the input at each field of the records being converted
}

func (c *converter) spend(n, depth int) error {
	c.left -= n
	switch {
	case c.left < 0:
		return errExpands
	case depth > maxDepth:
		return errTooDeep
	}
	return nil
}

func (c *converter) long() (int64, error) {
	v, n := binary.Varint(c.in)
	if n <= 0 {
		return 0, errTruncated
	}
	c.in = c.in[n:]
	return v, nil
}

// index reads the position of a branch or symbol.
func (c *converter) index(count int) (int, error) {
	at, err := c.long()
	if err == nil && (at < 0 || at >= int64(count)) {
		err = fmt.Errorf("a union or enum has no member %d", at)
	}
	return int(at), err
}

// blocks calls begin with the count of each block of an array or map, and element for each element.
func (c *converter) blocks(begin func(count int64), element func() error) error {
	for {
		count, err := c.long()
		if err == nil && count < 0 { // the block's size follows
			count = -count
			_, err = c.long()
		}
		if err != nil {
			return err
		}
		begin(count)
		if count == 0 {
			return nil
		}
		for range count {
			if err := element(); err != nil {
				return err
			}
		}
	}
}

var (
	mapKey = &avrotype.Type{Kind: "string"}
	widths = map[string]int{"boolean": 1, "float": 4, "double": 8}
)

func (c *converter) skip(t *avrotype.Type, depth int) error {
	if err := c.spend(1, depth); err != nil {
		return err
	}
	switch t.Kind {
	case "int", "long", "enum":
		_, err := c.long()
		return err
	case "string", "bytes":
		size, err := c.long()
		if err != nil {
			return err
		}
		return c.skipBytes(size)
	case "union":
		at, err := c.index(len(t.Branches))
		if err != nil {
			return err
		}
		return c.skip(t.Branches[at], depth+1)
	case "record":
		for _, f := range t.Fields {
			if err := c.skip(f.Type, depth+1); err != nil {
				return err
			}
		}
		return nil
	case "array", "map":
		return c.blocks(func(int64) {}, func() error {
			if t.Kind == "map" {
				if err := c.skip(mapKey, depth); err != nil {
					return err
				}
			}
			return c.skip(t.Element, depth+1)
		})
	case "fixed":
		return c.skipBytes(int64(t.Size))
	}
	return c.skipBytes(int64(widths[t.Kind]))
}

func (c *converter) skipBytes(size int64) error {
	if size < 0 || size > int64(len(c.in)) {
		return errTruncated
	}
	c.in = c.in[size:]
	return nil
}

// copy passes on a value that both encode alike.
func (c *converter) copy(t *avrotype.Type) error {
	before := c.in
	err := c.skip(t, 0)
	c.out = append(c.out, before[:len(before)-len(c.in)]...)
	return err
}

func (c *converter) convert(r *rule, depth int) error {
	if err := c.spend(1, depth); err != nil {
		return err
	}
	switch {
	case r.mismatch != "":
		return fmt.Errorf("%w: %s", ErrMismatch, r.mismatch)
	case r.writer.Kind == "union":
		at, err := c.index(len(r.children))
		if err != nil {
			return err
		}
		return c.convert(r.children[at], depth+1)
	case r.reader.Kind == "union":
		c.out = binary.AppendVarint(c.out, int64(r.positions[0]))
		return c.convert(r.children[0], depth+1)
	}
	switch r.writer.Kind {
	case "record":
		return c.record(r, depth)
	case "array", "map":
		return c.blocks(func(count int64) { c.out = binary.AppendVarint(c.out, count) }, func() error {
			if r.writer.Kind == "map" {
				if err := c.copy(mapKey); err != nil {
					return err
				}
			}
			return c.convert(r.children[0], depth+1)
		})
	case "enum":
		return c.symbol(r)
	case "int", "long":
		return c.integer(r)
	case "float":
		return c.float(r)
	}
	if r.reader.Kind != r.writer.Kind && (r.reader.Logical == "decimal" || r.writer.Logical == "decimal") {
		return errors.New("the bytes of a decimal are not text") // resolution takes one for the other
	}
	return c.copy(r.writer)
}

// record finds the writer's fields first, because the reader may have them in another order.
func (c *converter) record(r *rule, depth int) error {
	first := len(c.starts)
	for _, f := range r.writer.Fields {
		c.starts = append(c.starts, c.in)
		if err := c.skip(f.Type, depth+1); err != nil {
			return err
		}
	}
	rest := c.in
	for i, f := range r.reader.Fields {
		var err error
		if at := r.positions[i]; at >= 0 {
			c.in = c.starts[first+at]
			err = c.convert(r.children[i], depth+1)
		} else {
			err = c.fieldDefault(f, depth+1)
		}
		if err != nil {
			return fmt.Errorf("field %.100q: %w", f.Name, err)
		}
	}
	c.in = rest
	c.starts = c.starts[:first]
	return nil
}

func (c *converter) symbol(r *rule) error {
	at, err := c.index(len(r.positions))
	if err != nil {
		return err
	}
	if r.positions[at] < 0 {
		return fmt.Errorf("%w: the reader's enum lacks the symbol %.100q", ErrMismatch, r.writer.Symbols[at])
	}
	c.out = binary.AppendVarint(c.out, int64(r.positions[at]))
	return nil
}

func (c *converter) float(r *rule) error {
	if r.reader.Kind == "float" {
		return c.copy(r.writer)
	}
	value := c.in
	if err := c.skip(r.writer, 0); err != nil {
		return err
	}
	c.appendFloat(r.reader, float64(math.Float32frombits(binary.LittleEndian.Uint32(value))))
	return nil
}

func (c *converter) appendFloat(t *avrotype.Type, f float64) {
	if t.Kind == "float" {
		c.out = binary.LittleEndian.AppendUint32(c.out, math.Float32bits(float32(f)))
	} else {
		c.out = binary.LittleEndian.AppendUint64(c.out, math.Float64bits(f))
	}
}

func (c *converter) integer(r *rule) error {
	v, err := c.long()
	if err != nil {
		return err
	}
	if r.reader.Kind == "int" || r.reader.Kind == "long" {
		v, err = rescale(v, r.writer.Logical, r.reader.Logical)
		c.out = binary.AppendVarint(c.out, v)
		return err
	}
	f := float64(v)
	if r.reader.Kind == "float" {
		f = float64(float32(v))
	}
	if f >= 1<<63 || int64(f) != v {
		return fmt.Errorf("%d would be rounded as a %s", v, r.reader.Kind)
	}
	c.appendFloat(r.reader, f)
	return nil
}

// units has what the logical types of dates and times count.
var units = map[string]time.Duration{
	"date": 24 * time.Hour, "time-millis": time.Millisecond, "time-micros": time.Microsecond,
	"timestamp-millis": time.Millisecond, "timestamp-micros": time.Microsecond, "timestamp-nanos": time.Nanosecond,
	"local-timestamp-millis": time.Millisecond, "local-timestamp-micros": time.Microsecond, "local-timestamp-nanos": time.Nanosecond,
}

// rescale keeps the meaning of a time whose logical type has changed. Resolution looks only at the underlying types, and would read
// milliseconds as microseconds.
func rescale(v int64, writer, reader string) (int64, error) {
	if writer == reader {
		return v, nil
	}
	from, to := int64(units[writer]), int64(units[reader])
	switch {
	case from == 0 || to == 0:
		return v, nil
	case strings.HasPrefix(writer, "time-") != strings.HasPrefix(reader, "time-"):
	case from >= to && v*(from/to)/(from/to) == v:
		return v * (from / to), nil
	case from < to && v%(to/from) == 0:
		return v / (to / from), nil
	}
	return 0, fmt.Errorf("the %s %d has no exact value as a %s", writer, v, reader)
}
