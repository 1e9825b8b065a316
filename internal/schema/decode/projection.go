package decode

import (
	"context"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/schema"
)

// Projection reads records of any schema as values of one, for a reader whose columns are fixed. Fields are matched by name: those
// that a record lacks are null, and those that only the record has are left out. It is not safe for concurrent use.
type Projection struct {
	decoder *Decoder
	target  *plan
	// Records of other schemas are converted by way of JSON, into the columns of target.
	fromJSON *plan
	text     []byte
}

// NewProjection returns a projection of keys or values onto a schema.
func NewProjection(source schema.Source, target *schema.Schema, key bool) (*Projection, error) {
	d := New(source, Options{Key: key})
	p, err := compile(planKey{schema: target}, d.side())
	if err != nil {
		return nil, fmt.Errorf("schema %d: %w", target.ID, err)
	}
	return &Projection{decoder: d, target: p, fromJSON: jsonPlanInto(p.root, target, jsonRules{declared: true, fixed: true})}, nil
}

// Type returns the type of the values, and whether that is a struct of the fields of a record, message or object.
func (p *Projection) Type() (_ arrow.DataType, isRecord bool) {
	return p.target.root.field.Type, !p.target.wrapped()
}

// Add adds exactly one value, which is null for a tombstone or with an error, and returns about how many bytes it takes.
// An error that matches [ErrRegistry] says nothing about the record.
func (p *Projection) Add(ctx context.Context, r Record) (size int, err error) {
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
	switch {
	case err != nil:
		return 0, err
	case writer.message != p.target.message && writer.message != "" && p.target.message != "":
		return 0, fmt.Errorf("the message is %s, not %s", writer.message, p.target.message)
	case writer.json == nil && writer.schema.ID == p.target.schema.ID:
		size, err := p.target.add(payload)
		if err != nil {
			return 0, p.target.explain(err)
		}
		return size, nil
	case writer.json == nil:
		if p.text, err = p.decoder.AppendJSON(ctx, p.text[:0], r); err != nil {
			return 0, err
		}
		payload = p.text
	}
	size, err := p.fromJSON.add(payload)
	if err != nil {
		return 0, p.target.explain(err)
	}
	return size, nil
}

// Finish returns the values that were added since the last call, on the Go heap. Unknown schema ids are then looked up again.
func (p *Projection) Finish() arrow.Array {
	p.decoder.Forget()
	return array.MakeFromData(p.target.root.finish())
}
