package decode

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// AppendJSON appends a record as one line of JSON. Bytes are base64, times ISO 8601, and an Avro union of several types is an object
// with the branch's name as its key. With an error, which may match [ErrRegistry], dst is returned as it was.
func (d *Decoder) AppendJSON(ctx context.Context, dst []byte, r Record) ([]byte, error) {
	if r.Data == nil {
		return append(dst, "null"...), nil
	}
	p, payload, err := d.locate(ctx, r, true)
	if err != nil {
		return dst, err
	}
	if p.json != nil {
		if _, err := parseJSON(payload); err != nil {
			return dst, p.explain(err)
		}
		out := bytes.NewBuffer(dst)
		err := json.Compact(out, bytes.TrimPrefix(payload, byteOrderMark))
		return out.Bytes(), err
	}
	d.keepBuffers(p)
	if _, err := p.add(payload); err != nil {
		return dst, p.explain(err)
	}
	printed, err := p.root.takeJSON(dst, &p.left)
	if err != nil {
		return dst, p.explain(err)
	}
	return printed, nil
}

// Text returns the JSON of a record that has a schema, and that schema. For a record that names none it returns nothing at all. An
// error may match [schema.ErrNotFound] or [ErrRegistry].
func (d *Decoder) Text(ctx context.Context, r Record) ([]byte, *schema.Schema, error) {
	f, err := d.unframe(ctx, r)
	if err != nil || f.schema == nil {
		return nil, nil, err
	}
	text, err := d.AppendJSON(ctx, nil, r)
	return text, f.schema, err
}

func hasMark(f arrow.Field, key string) bool { return f.Metadata.FindKey(key) >= 0 }

func withMark(m arrow.Metadata, key string) arrow.Metadata {
	return arrow.NewMetadata(append(slices.Clone(m.Keys()), key), append(slices.Clone(m.Values()), "true"))
}

func jsonTextField(name string, metadata arrow.Metadata) arrow.Field {
	return nullable(name, arrow.BinaryTypes.String, withMark(metadata, MetaJSON))
}

// takeJSON appends the only row of a column as JSON, and empties the column.
func (c *column) takeJSON(dst []byte, a *allowance) ([]byte, error) {
	// The names of fields are repeated in every element of a list, so the text can be far larger than the row.
	p := printer{out: dst, limit: len(dst) + a.bytes}
	p.print(c, array.MakeFromData(c.finish()), 0)
	return p.out, a.spend(len(p.out) - len(dst))
}

type printer struct {
	out   []byte
	limit int // of len(out), beyond which printing stops
}

func (p *printer) print(c *column, values arrow.Array, row int) {
	if len(p.out) > p.limit {
		return
	}
	if arrowtext.IsNull(values, row) {
		p.out = append(p.out, "null"...)
		return
	}
	switch values := values.(type) {
	case *array.Struct:
		p.printStruct(c, values, row)
	case *array.Map:
		p.out = append(p.out, '{')
		for at, end := values.ValueOffsets(row); at < end; at++ {
			p.key(string(arrowtext.AppendText(nil, values.Keys(), int(at))))
			p.print(c.children[0].children[1], values.Items(), int(at))
			p.out = append(p.out, ',')
		}
		p.end('}')
	case *array.List:
		p.out = append(p.out, '[')
		for at, end := values.ValueOffsets(row); at < end; at++ {
			p.print(c.children[0], values.ListValues(), int(at))
			p.out = append(p.out, ',')
		}
		p.end(']')
	case interface{ Value(int) []byte }:
		p.out = base64.StdEncoding.AppendEncode(append(p.out, '"'), values.Value(row))
		p.out = append(p.out, '"')
	default:
		if hasMark(c.field, MetaJSON) {
			p.out = arrowtext.AppendText(p.out, values, row)
		} else {
			p.out = arrowtext.AppendJSON(p.out, values, row)
		}
	}
}

func (p *printer) printStruct(c *column, values *array.Struct, row int) {
	union := hasMark(c.field, MetaUnion)
	p.out = append(p.out, '{')
	for i, child := range c.children {
		if len(p.out) > p.limit || (union && values.Field(i).IsNull(row)) {
			continue
		}
		p.key(child.field.Name)
		p.print(child, values.Field(i), row)
		p.out = append(p.out, ',')
	}
	p.end('}')
}

func (p *printer) key(name string) { p.out = append(arrowtext.AppendJSONString(p.out, name), ':') }

func (p *printer) end(bracket byte) { p.out = append(bytes.TrimSuffix(p.out, []byte{','}), bracket) }

// textReaders reads values of one type that become JSON text, such as a recursive type within itself. Each level of nesting needs
// a reader of its own, so they are compiled on demand.
type textReaders[R any] struct {
	compile func() (R, *column)
	idle    []textReader[R]
}

type textReader[R any] struct {
	reader R
	column *column
}

// add adds to c the JSON of the row that read adds to a reader's column.
func (t *textReaders[R]) add(c *column, a *allowance, read func(R) error) error {
	if a.depth == 0 {
		return errTooDeep
	}
	var r textReader[R]
	if last := len(t.idle) - 1; last >= 0 {
		r, t.idle = t.idle[last], t.idle[:last]
	} else {
		r.reader, r.column = t.compile()
	}
	a.depth--
	err := a.spend(r.column.weight)
	if err == nil {
		err = read(r.reader)
	}
	a.depth++
	if err == nil {
		c.data, err = r.column.takeJSON(c.data, a)
		c.endBytes()
	}
	r.column.truncate(0)
	r.column.free()
	t.idle = append(t.idle, r)
	return err
}
