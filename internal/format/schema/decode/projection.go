package decode

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/avroresolve"
)

// Projection reads records of any schema as values of one, for a reader whose columns are fixed. Avro and Protobuf follow their own
// rules of resolution, but fail where those would change a value. Where they have no rule, and in JSON, fields are matched by name:
// those that a record lacks are null, and those that only the record has are left out. It is not safe for concurrent use.
type Projection struct {
	decoder *Decoder
	target  *plan
	// Matching by name goes by way of JSON, into the columns of target.
	fromJSON *plan
	buffer   []byte
	cut      bool
}

// resolution is how a projection's schema reads that of a plan. Neither format's is set if it goes by name.
type resolution struct {
	avro     *avroresolve.Resolution
	byNumber bool
	protobuf *protoResolution // may be nil with byNumber
}

// NewProjection returns a projection of keys or values onto a schema.
func NewProjection(source schema.Source, target *schema.Schema, key bool) (*Projection, error) {
	d := New(source, Options{Key: key})
	if err := target.Opaque(); err != nil {
		return nil, fmt.Errorf("schema %d: %w", target.ID, err)
	}
	p, err := compile(planKey{schema: target}, d.side(), guide{use: forView, versions: alone(target)})
	if err != nil {
		return nil, fmt.Errorf("schema %d: %w", target.ID, err)
	}
	// An Avro schema has chosen its units, so a finer value does not fit it.
	rules := jsonRules{declared: true, fixed: true, cuts: target.Format != schema.Avro}
	return &Projection{decoder: d, target: p, fromJSON: jsonPlanInto(p.root, target, rules)}, nil
}

// Type returns the type of the values, and whether that is a struct of the fields of a record, message or object.
func (p *Projection) Type() (_ arrow.DataType, isRecord bool) {
	return p.target.root.field.Type, !p.target.wrapped()
}

// MayCut reports whether the values have times whose schema allows more digits than their column's microseconds.
func (p *Projection) MayCut() bool {
	var hasTime func(*column) bool
	hasTime = func(c *column) bool {
		id := c.field.Type.ID()
		return id == arrow.TIMESTAMP || id == arrow.DURATION || slices.ContainsFunc(c.children, hasTime)
	}
	return p.fromJSON.json.cuts && hasTime(p.target.root)
}

// Cut reports whether a time in the value that was added last has lost digits.
func (p *Projection) Cut() bool { return p.cut }

// Add adds exactly one value, which is null for a tombstone or with an error, and returns about how many bytes it takes.
// An error that matches [ErrRegistry] says nothing about the record.
func (p *Projection) Add(ctx context.Context, r Record) (size int, err error) {
	p.cut = false
	if r.Data != nil {
		if size, err = p.add(ctx, r); err == nil {
			return size, nil
		}
	}
	p.target.root.addNull()
	return p.target.root.weight, err
}

func (p *Projection) add(ctx context.Context, r Record) (int, error) {
	writer, payload, err := p.decoder.locate(ctx, r, true)
	if err != nil {
		return 0, err
	}
	if writer.message != nil && p.target.message != nil && writer.message.Name() != p.target.message.Name() {
		return 0, fmt.Errorf("the message is %s, not %s", writer.message.Name(), p.target.message.Name())
	}
	into, payload, err := p.resolve(writer, payload)
	if into == p.fromJSON && writer.json == nil {
		if p.buffer, err = p.decoder.AppendJSON(ctx, p.buffer[:0], r); err != nil {
			return 0, err
		}
		payload = p.buffer
	}
	if err != nil {
		return 0, p.target.explain(err)
	}
	size, err := into.add(payload)
	if err != nil {
		return 0, p.target.explain(err)
	}
	p.cut = into.left.cut
	return size, nil
}

// resolve returns the plan that reads a record, and what it reads unless that is the record's JSON.
func (p *Projection) resolve(writer *plan, payload []byte) (*plan, []byte, error) {
	if writer.json != nil {
		return p.fromJSON, payload, nil
	}
	if writer.resolution == nil {
		writer.resolution = p.newResolution(writer)
	}
	switch r := writer.resolution; {
	case r.protobuf != nil:
		return p.target, payload, r.protobuf.check(payload, 0)
	case r.byNumber, writer.message == nil && writer.schema.ID == p.target.schema.ID:
		return p.target, payload, nil
	case r.avro != nil:
		var err error
		p.buffer, err = r.avro.Append(p.buffer[:0], payload, newAllowance(len(payload)).bytes)
		if !errors.Is(err, avroresolve.ErrMismatch) {
			return p.target, p.buffer, err
		}
	}
	return p.fromJSON, payload, nil
}

func (p *Projection) newResolution(writer *plan) *resolution {
	r := &resolution{}
	switch reader := p.target; {
	case writer.message != nil && reader.message != nil:
		if changes, ok := resolveProtobuf(reader.message, writer.message); ok {
			r.byNumber = true
			r.protobuf = changes
		}
	case writer.schema.AvroType != nil && reader.schema.AvroType != nil:
		r.avro = avroresolve.New(reader.schema.AvroType, writer.schema.AvroType)
	}
	return r
}

// Finish returns the values that were added since the last call, on the Go heap. Unknown schema ids are then looked up again.
func (p *Projection) Finish() arrow.Array {
	p.decoder.Forget()
	return array.MakeFromData(p.target.root.finish())
}
