package otlp

import (
	"encoding/base64"
	"math"
	"slices"
	"strconv"
	"strings"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

type attribute struct{ key, value string }

// attributesOf returns attributes as text, ordered by key. The protocol forbids a repeated key, and engines refuse one in a map, so
// only its last value is kept.
func attributesOf(pairs []*commonpb.KeyValue) []attribute {
	all := make([]attribute, 0, len(pairs))
	for _, pair := range slices.Backward(pairs) {
		all = append(all, attribute{pair.GetKey(), textOf(pair.GetValue())})
	}
	slices.SortStableFunc(all, func(a, b attribute) int { return strings.Compare(a.key, b.key) })
	return slices.CompactFunc(all, func(a, b attribute) bool { return a.key == b.key })
}

// textOf returns a string as it is, bytes in base64, and anything else as JSON.
func textOf(value *commonpb.AnyValue) string {
	switch v := value.GetValue().(type) {
	case nil:
		return ""
	case *commonpb.AnyValue_StringValue:
		return v.StringValue
	case *commonpb.AnyValue_BytesValue:
		return base64.StdEncoding.EncodeToString(v.BytesValue)
	case *commonpb.AnyValue_DoubleValue:
		return doubleText(v.DoubleValue)
	}
	return string(appendJSON(nil, value))
}

func doubleText(number float64) string {
	if size := math.Abs(number); size != 0 && (size < 1e-6 || size >= 1e21) {
		return strconv.FormatFloat(number, 'e', -1, 64)
	}
	return strconv.FormatFloat(number, 'f', -1, 64)
}

func appendJSON(dst []byte, value *commonpb.AnyValue) []byte {
	switch v := value.GetValue().(type) {
	case *commonpb.AnyValue_StringValue, *commonpb.AnyValue_BytesValue:
		return arrowtext.AppendJSONString(dst, textOf(value))
	case *commonpb.AnyValue_BoolValue:
		return strconv.AppendBool(dst, v.BoolValue)
	case *commonpb.AnyValue_IntValue:
		return strconv.AppendInt(dst, v.IntValue, 10)
	case *commonpb.AnyValue_DoubleValue:
		if math.IsNaN(v.DoubleValue) || math.IsInf(v.DoubleValue, 0) {
			return arrowtext.AppendJSONString(dst, doubleText(v.DoubleValue))
		}
		return append(dst, doubleText(v.DoubleValue)...)
	case *commonpb.AnyValue_ArrayValue:
		dst = append(dst, '[')
		for i, element := range v.ArrayValue.GetValues() {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendJSON(dst, element)
		}
		return append(dst, ']')
	case *commonpb.AnyValue_KvlistValue:
		dst = append(dst, '{')
		for i, pair := range v.KvlistValue.GetValues() {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(arrowtext.AppendJSONString(dst, pair.GetKey()), ':')
			dst = appendJSON(dst, pair.GetValue())
		}
		return append(dst, '}')
	}
	return append(dst, "null"...)
}
