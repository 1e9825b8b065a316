package browse

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// Decoder turns keys and values that name a schema into JSON. It serves one request.
type Decoder struct {
	keys, values *decode.Decoder
	unavailable  error // the registry's first failure, after which it is not asked again
}

// NewDecoder returns a decoder for the schemas of a registry, which may be nil.
func NewDecoder(source schema.Source) *Decoder {
	return &Decoder{keys: decode.New(source, decode.Options{Key: true}), values: decode.New(source, decode.Options{})}
}

// Decoded is a record with the JSON of its key and value, where they have a schema.
type Decoded struct {
	*batch.Record
	key, value part
}

type part struct {
	raw, json []byte
	schema    *schema.Schema
	err       error
}

// Decode returns a record that is valid as long as r is.
func (d *Decoder) Decode(ctx context.Context, r *batch.Record) Decoded {
	return Decoded{r, d.part(ctx, d.keys, r.Key, r.Headers), d.part(ctx, d.values, r.Value, r.Headers)}
}

func (d *Decoder) part(ctx context.Context, decoder *decode.Decoder, data []byte, headers []batch.RecordHeader) part {
	p := part{raw: data}
	if data == nil || d.unavailable != nil {
		return p
	}
	p.json, p.schema, p.err = decoder.Text(ctx, decode.Record{Data: data, Headers: headers})
	if errors.Is(p.err, decode.ErrRegistry) {
		d.unavailable = p.err
	}
	if errors.Is(p.err, schema.ErrNotFound) { // any binary value may begin with a zero
		p.err = nil
	}
	return p
}

// text returns what is shown and searched.
func (p part) text() []byte {
	if p.json != nil {
		return p.json
	}
	return p.raw
}

func (p part) show(limit int) *Bytes {
	b := show(p.text(), limit)
	if b == nil {
		return nil
	}
	b.Size = len(p.raw)
	if p.json != nil {
		b.SchemaID, b.Format = p.schema.ID, string(decode.FormatOf(p.schema))
	}
	if p.err != nil {
		b.Error = p.err.Error()
	}
	return b
}
