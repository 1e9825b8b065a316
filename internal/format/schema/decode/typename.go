package decode

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/schema"
)

// TypeName returns the full name of a record's Avro type or Protobuf message, or the title of its JSON Schema. For an Avro union it
// is the name of the record's branch. It is empty if there is none. An error matches [ErrRegistry].
func (d *Decoder) TypeName(ctx context.Context, r Record) (string, error) {
	if r.Data == nil {
		return "", nil
	}
	f, err := d.unframe(ctx, r)
	switch {
	case errors.Is(err, ErrRegistry):
		return "", err
	case err != nil || f.schema == nil:
	case f.schema.Format == schema.JSON:
		return gjson.Get(f.schema.Text, "title").Str, nil
	case f.schema.Protobuf != nil:
		if message, err := messageAt(f.schema.Protobuf, f.message); err == nil {
			return string(message.FullName()), nil
		}
	case f.schema.AvroType != nil:
		t := f.schema.AvroType
		if branch, n := binary.Varint(f.payload); n > 0 && branch >= 0 && branch < int64(len(t.Branches)) {
			t = t.Branches[branch]
		}
		return t.Name, nil
	}
	return "", nil
}

// WithoutSchemaID returns what follows the schema id in front of a key or value, or all of it if it has none.
func WithoutSchemaID(data []byte) []byte {
	if _, rest, found := cutReference(data); found {
		return rest
	}
	return data
}
