package otlp

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var errNoJSONObject = errors.New("the request is not a JSON object")

// isJSON reports whether a request is JSON. One in Protobuf begins with a newline, and its next byte may be a brace.
func isJSON(request []byte) bool {
	if bytes.HasPrefix(request, []byte("{")) {
		return true
	}
	return bytes.HasPrefix(bytes.TrimSpace(request), []byte("{")) && json.Valid(request)
}

// FromJSON returns a request in Protobuf, and its signal, unless it lists no resources. The protocol's JSON differs from Protobuf's
// own in that ids are hex. Unknown fields are left out.
func FromJSON(text []byte) (request []byte, _ Signal, err error) {
	if !json.Valid(text) { // this bounds the depth, which gjson does not
		return nil, 0, errNoJSONObject
	}
	object := gjson.ParseBytes(text)
	if !object.IsObject() {
		return nil, 0, errNoJSONObject
	}
	for signal, s := range requestShapes() {
		request, err = appendObject(nil, object, s, 0)
		if err != nil || len(request) > 0 {
			return request, Signal(signal), err
		}
	}
	return nil, 0, nil
}

func appendObject(dst []byte, object gjson.Result, s *shape, depth int) (_ []byte, err error) {
	if depth > maxDepth {
		return nil, errTooDeep
	}
	object.ForEach(func(name, value gjson.Result) bool {
		f := s.byName[name.Str]
		switch {
		case f == nil || value.Type == gjson.Null:
		case !f.IsList():
			dst, err = appendField(dst, f, value, depth)
		case !value.IsArray():
			err = fmt.Errorf("%s is not an array", f.JSONName())
		default:
			value.ForEach(func(_, element gjson.Result) bool {
				dst, err = appendField(dst, f, element, depth)
				return err == nil
			})
		}
		return err == nil
	})
	return dst, err
}

func appendField(dst []byte, f *field, value gjson.Result, depth int) ([]byte, error) {
	if f.message == nil {
		dst, ok := appendScalar(dst, f, value)
		if !ok {
			return nil, fmt.Errorf("%s cannot be %.100q", f.JSONName(), value.String())
		}
		return dst, nil
	}
	if !value.IsObject() {
		return nil, fmt.Errorf("%s is not an object", f.JSONName())
	}
	dst = protowire.AppendTag(dst, f.Number(), protowire.BytesType)
	start := len(dst)
	dst, err := appendObject(dst, value, f.message, depth+1)
	if err != nil {
		return nil, err
	}
	var length [10]byte
	return slices.Insert(dst, start, protowire.AppendVarint(length[:0], uint64(len(dst)-start))...), nil
}

func appendScalar(dst []byte, f *field, value gjson.Result) (_ []byte, ok bool) {
	switch f.kind {
	case protoreflect.StringKind:
		return protowire.AppendString(protowire.AppendTag(dst, f.Number(), protowire.BytesType), value.Str), value.Type == gjson.String
	case protoreflect.BytesKind:
		decoded, err := decodeBytes(value.Str, f.isID)
		return appendMessage(dst, f.Number(), decoded), value.Type == gjson.String && err == nil
	}
	bits, err := numberBits(f, value)
	switch f.kind {
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		dst = protowire.AppendFixed64(protowire.AppendTag(dst, f.Number(), protowire.Fixed64Type), bits)
	case protoreflect.Fixed32Kind:
		dst = protowire.AppendFixed32(protowire.AppendTag(dst, f.Number(), protowire.Fixed32Type), uint32(bits))
	default:
		dst = protowire.AppendVarint(protowire.AppendTag(dst, f.Number(), protowire.VarintType), bits)
	}
	return dst, err == nil
}

func decodeBytes(text string, isHex bool) ([]byte, error) {
	switch {
	case isHex:
		return hex.DecodeString(text)
	case strings.ContainsAny(text, "-_"):
		return base64.RawURLEncoding.DecodeString(strings.TrimRight(text, "="))
	}
	return base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
}

// numberBits returns what the wire has for a number, a boolean or an enumeration, which may be quoted.
func numberBits(f *field, value gjson.Result) (uint64, error) {
	text := value.Raw
	if value.Type == gjson.String {
		text = value.Str
	}
	switch f.kind {
	case protoreflect.BoolKind:
		is, err := strconv.ParseBool(text)
		return protowire.EncodeBool(is), err
	case protoreflect.DoubleKind:
		number, err := strconv.ParseFloat(text, 64)
		return math.Float64bits(number), err
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return strconv.ParseUint(text, 10, 32)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return strconv.ParseUint(text, 10, 64)
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		number, err := strconv.ParseInt(text, 10, 64)
		return uint64(number), err
	case protoreflect.EnumKind:
		if named := f.Enum().Values().ByName(protoreflect.Name(text)); named != nil {
			return uint64(named.Number()), nil
		}
	}
	number, err := strconv.ParseInt(text, 10, 32)
	if f.kind == protoreflect.Sint32Kind {
		return protowire.EncodeZigZag(number), err
	}
	return uint64(number), err
}
