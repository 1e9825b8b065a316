// Package encode turns JSON into the keys or values of Kafka records, as Confluent's serializers write them. It reads the JSON that
// package decode prints.
package encode

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
)

// Encoder encodes values of one schema. It is not safe for concurrent use.
type Encoder struct {
	schema *schema.Schema
	prefix []byte
	append func(dst, text []byte) ([]byte, error)
}

// New returns an encoder for a registered schema. message names a Protobuf message; see [protomessage.Named].
func New(s *schema.Schema, message string) (*Encoder, error) {
	e := &Encoder{schema: s, prefix: binary.BigEndian.AppendUint32([]byte{0}, uint32(s.ID))}
	err := s.Opaque()
	switch {
	case err != nil:
	case s.Format == schema.Protobuf:
		err = e.useProtobuf(message)
	case message != "":
		err = errors.New("only a Protobuf schema has messages")
	case s.Format == schema.Avro:
		e.append = newAvroEncoder(s)
	default:
		e.append = func(dst, text []byte) ([]byte, error) {
			return append(dst, text...), decode.ValidateJSON(context.Background(), s, text)
		}
	}
	if err != nil {
		return nil, err
	}
	return e, nil
}

// Encode returns the schema id and the encoded value in new memory. If the schema describes a string, quotes are optional.
func (e *Encoder) Encode(text []byte) ([]byte, error) {
	record, err := e.append(slices.Clone(e.prefix), text)
	if err == nil {
		return record, nil
	}
	if record, quotedErr := e.append(slices.Clone(e.prefix), arrowtext.AppendJSONString(nil, string(text))); quotedErr == nil {
		return record, nil
	}
	return nil, fmt.Errorf("does not fit %s schema %d: %w", decode.FormatOf(e.schema), e.schema.ID, err)
}

func (e *Encoder) useProtobuf(name string) error {
	message, err := protomessage.Named(e.schema.Protobuf, name)
	if err != nil {
		return err
	}
	var indexes []int
	for d := protoreflect.Descriptor(message); d.Parent() != nil; d = d.Parent() {
		indexes = slices.Insert(indexes, 0, d.Index())
	}
	if slices.Equal(indexes, []int{0}) {
		indexes = nil
	}
	e.prefix = binary.AppendVarint(e.prefix, int64(len(indexes)))
	for _, index := range indexes {
		e.prefix = binary.AppendVarint(e.prefix, int64(index))
	}
	e.append = func(dst, text []byte) ([]byte, error) {
		value := dynamicpb.NewMessage(message)
		err := protojson.Unmarshal(text, value)
		if err != nil && json.Valid(text) { // which also bounds its depth
			err = protojson.Unmarshal(appendMessage(nil, message, gjson.ParseBytes(text)), value)
		}
		if err != nil {
			return nil, err
		}
		// Equal keys must have equal bytes, or they would go to different partitions.
		return proto.MarshalOptions{Deterministic: true}.MarshalAppend(dst, value)
	}
	return nil
}
