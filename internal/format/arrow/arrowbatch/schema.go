package arrowbatch

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/tableschema"
)

// ErrSchema is returned for a schema that exceeds a limit or cannot be read.
var ErrSchema = errors.New("unsupported schema")

// SchemaMetadata returns the flatbuffer of a schema message, as Flight data carries it.
func SchemaMetadata(schema *arrow.Schema) []byte {
	payload := ipc.GetSchemaPayload(schema, memory.DefaultAllocator)
	return payload.Meta().Bytes()
}

// EncodeSchema returns an encapsulated IPC schema message.
func EncodeSchema(schema *arrow.Schema) []byte { return encapsulate(SchemaMetadata(schema)) }

// DecodeSchema reads the encapsulated IPC schema message at the start of b.
func DecodeSchema(b []byte) (*arrow.Schema, error) {
	metadata, _, err := decapsulate(b)
	if err != nil {
		return nil, err
	}
	d, err := NewStreamDecoder(metadata)
	if err != nil {
		return nil, err
	}
	return d.Schema(), nil
}

// schemaCheck measures a schema before arrow-go allocates for it. Flatbuffer tables can share children, so a small
// message can describe a huge tree.
type schemaCheck struct{ fields, bytes int }

func checkSchema(metadata []byte) error {
	root := rootTable(metadata)
	if root.GetByteSlot(slot(messageHeaderType), 0) != headerSchema {
		return corrupt("the first Arrow message is not a schema")
	}
	schema := root.child(messageHeader)
	if schema.GetInt16Slot(slot(schemaEndianness), 0) != 0 {
		return fmt.Errorf("%w: big-endian data", ErrSchema)
	}
	var c schemaCheck
	return cmp.Or(root.each(messageMetadata, c.pair), schema.each(schemaMetadata, c.pair),
		schema.each(schemaFields, func(f *table) error { return c.field(f, 1) }))
}

func (c *schemaCheck) add(bytes int) error {
	const overhead = 32
	c.bytes += bytes + overhead
	if c.bytes > maxMetadataBytes {
		return fmt.Errorf("%w: more than %d bytes of names and metadata", ErrSchema, maxMetadataBytes)
	}
	return nil
}

func (c *schemaCheck) pair(t *table) error {
	return c.add(len(t.vector(pairKey, 1)) + len(t.vector(pairValue, 1)))
}

func (c *schemaCheck) field(t *table, depth int) error {
	c.fields++
	if c.fields > tableschema.MaxFields {
		return fmt.Errorf("%w: more than %d fields", ErrSchema, tableschema.MaxFields)
	}
	if depth > tableschema.MaxDepth {
		return fmt.Errorf("%w: fields are nested more than %d deep", ErrSchema, tableschema.MaxDepth)
	}
	size := len(t.vector(fieldName, 1))
	switch t.GetByteSlot(slot(fieldTypeKind), 0) {
	case kindUnion:
		size += len(t.child(fieldType).vector(unionTypeIDs, 4))
	case kindTimestamp:
		size += len(t.child(fieldType).vector(timestampZone, 1))
	}
	if err := cmp.Or(c.add(size), t.each(fieldMetadata, c.pair)); err != nil {
		return err
	}
	return t.each(fieldChildren, func(f *table) error { return c.field(f, depth+1) })
}
