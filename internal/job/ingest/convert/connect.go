package convert

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// unwrap takes apart the {"schema", "payload"} of Connect's JsonConverter. Other data is its own payload, without a schema.
func unwrap(data []byte) (schema, payload []byte) {
	if rest, ok := cutByte(data, '{'); !ok || !startsWrapper(jsonscan.SkipSpace(rest)) {
		return nil, data
	}
	complete := members(data, func(name, value []byte) bool {
		switch string(name) {
		case "schema":
			schema = value
		case "payload":
			payload = value
		default:
			return false
		}
		return true
	})
	switch {
	case !complete || schema == nil || payload == nil:
		return nil, data
	case isNull(schema):
		return nil, payload
	case !isConnectSchema(schema):
		return nil, data
	}
	return schema, payload
}

// startsWrapper saves other objects the search for the end of their first member.
func startsWrapper(members []byte) bool {
	return bytes.HasPrefix(members, []byte(`"schema"`)) || bytes.HasPrefix(members, []byte(`"payload"`))
}

func isConnectSchema(schema []byte) (is bool) {
	members(schema, func(name, value []byte) bool {
		if string(name) != "type" {
			return true
		}
		kind := string(bytes.Trim(value, `"`))
		is = connectTypes[kind] != nil || kind == "struct" || kind == "array" || kind == "map"
		return false
	})
	return is
}

// connectSchema is a schema as JsonConverter writes it.
type connectSchema struct {
	Type       string            `json:"type"`
	Field      string            `json:"field"`
	Name       string            `json:"name"`
	Parameters map[string]string `json:"parameters"`
	Optional   *bool             `json:"optional"`
	Default    json.RawMessage   `json:"default"`
	Fields     []connectSchema   `json:"fields"`
	Items      *connectSchema    `json:"items"`
	Keys       *connectSchema    `json:"keys"`
	Values     *connectSchema    `json:"values"`
}

var connectTypes = map[string]arrow.DataType{
	"boolean": arrow.FixedWidthTypes.Boolean, "string": arrow.BinaryTypes.String, "bytes": arrow.BinaryTypes.Binary,
	"int8": arrow.PrimitiveTypes.Int8, "int16": arrow.PrimitiveTypes.Int16, "int32": arrow.PrimitiveTypes.Int32, "int64": arrow.PrimitiveTypes.Int64,
	"float": arrow.PrimitiveTypes.Float32, "double": arrow.PrimitiveTypes.Float64,
}

const maxConnectSchemaBytes, maxConnectDepth = 1 << 20, 32

// connectColumns returns the columns of a payload, or those of its member if that is named. A value that is no struct is one column.
func connectColumns(text []byte, member, wrappedName string) ([]arrow.Field, error) {
	if len(text) > maxConnectSchemaBytes {
		return nil, fmt.Errorf("the schema is larger than %d bytes", maxConnectSchemaBytes)
	}
	var s connectSchema
	if err := json.Unmarshal(text, &s); err != nil {
		return nil, err
	}
	if member != "" {
		envelope := s
		s = connectSchema{}
		for _, f := range envelope.Fields {
			if f.Field == member {
				s = f
			}
		}
	}
	root, err := s.field(wrappedName, 0)
	if err != nil {
		return nil, err
	}
	if row, ok := root.Type.(*arrow.StructType); ok {
		return row.Fields(), nil
	}
	return []arrow.Field{root}, nil
}

// field returns the type in which values are written. Its metadata names the logical type.
func (s *connectSchema) field(name string, depth int) (f arrow.Field, err error) {
	if s == nil || depth > maxConnectDepth {
		return f, errors.New("a type is missing or nested too deeply")
	}
	f = arrow.Field{Name: name, Type: connectTypes[s.Type], Nullable: true}
	if s.Name != "" || len(s.Parameters) > 0 {
		parameters, _ := json.Marshal(s.Parameters) // strings
		f.Metadata = arrow.NewMetadata([]string{decode.MetaConnectName, decode.MetaConnectParameters}, []string{s.Name, string(parameters)})
	}
	switch {
	case s.Type == "bytes" && s.Name == connectDecimal: // base64, or a number
		f.Type = arrow.BinaryTypes.String
		f.Metadata = arrow.NewMetadata(append(f.Metadata.Keys(), decode.MetaVerbatim), append(f.Metadata.Values(), "true"))
	case s.Type == "struct":
		fields := make([]arrow.Field, len(s.Fields))
		for i, child := range s.Fields {
			if fields[i], err = child.field(child.Field, depth+1); err != nil {
				return f, err
			}
			fields[i] = decode.WithJSONDefault(fields[i], child.Default)
			if child.Optional != nil && !*child.Optional {
				fields[i] = arrowcast.WithMetadata(fields[i], decode.MetaRequired, "true")
			}
		}
		f.Type = arrow.StructOf(fields...)
	case s.Type == "array":
		item, err := s.Items.field("item", depth+1)
		if err != nil {
			return f, err
		}
		f.Type = arrow.ListOfField(item)
	case s.Type == "map" && s.Keys != nil && s.Keys.Type == "string":
		value, err := s.Values.field("value", depth+1)
		if err != nil {
			return f, err
		}
		f.Type = arrow.MapOfFields(arrow.Field{Name: "key", Type: arrow.BinaryTypes.String}, value)
	case s.Type == "map": // an array of pairs, kept as JSON text
		f.Type = arrow.BinaryTypes.String
	case f.Type == nil:
		return f, fmt.Errorf("unknown type %.100q", s.Type)
	}
	return f, nil
}
