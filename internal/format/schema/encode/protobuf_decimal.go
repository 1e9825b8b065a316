package encode

import (
	"encoding/base64"
	"fmt"
	"math/big"
	"strings"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
)

// appendMessage appends the JSON of a message with each Decimal that is a number or a string written as Protobuf's JSON mapping
// wants it. What does not fit the message is left for that mapping to report.
func appendMessage(dst []byte, message protoreflect.MessageDescriptor, v gjson.Result) []byte {
	switch {
	case message == nil || message.FullName().Parent() == "google.protobuf":
		return append(dst, v.Raw...)
	case v.Type == gjson.Number:
		return appendDecimal(dst, message, v.Raw, v.Raw)
	case v.Type == gjson.String:
		return appendDecimal(dst, message, v.Str, v.Raw)
	}
	return appendMembers(dst, v, func(dst []byte, name string, member gjson.Result) []byte {
		field := message.Fields().ByJSONName(name)
		if field == nil {
			field = message.Fields().ByTextName(name)
		}
		switch {
		case field == nil:
			return append(dst, member.Raw...)
		case field.IsMap():
			field = field.MapValue()
		case !field.IsList():
			return appendMessage(dst, field.Message(), member)
		}
		return appendMembers(dst, member, func(dst []byte, _ string, element gjson.Result) []byte {
			return appendMessage(dst, field.Message(), element)
		})
	})
}

// appendMembers appends an object or array whose values are written by a function, and any other value as it is.
func appendMembers(dst []byte, v gjson.Result, appendValue func(dst []byte, name string, member gjson.Result) []byte) []byte {
	if v.Type != gjson.JSON {
		return append(dst, v.Raw...)
	}
	dst = append(dst, v.Raw[0])
	separator := ""
	v.ForEach(func(key, member gjson.Result) bool {
		dst = append(dst, separator...)
		separator = ","
		if v.IsObject() {
			dst = append(append(dst, key.Raw...), ':')
		}
		dst = appendValue(dst, key.Str, member)
		return true
	})
	if v.IsObject() {
		return append(dst, '}')
	}
	return append(dst, ']')
}

// appendDecimal appends raw unless the message is a Decimal that can hold the text.
func appendDecimal(dst []byte, message protoreflect.MessageDescriptor, text, raw string) []byte {
	if message.FullName() == protomessage.GoogleDecimal {
		return append(arrowtext.AppendJSONString(append(dst, `{"value":`...), text), '}')
	}
	unscaled, scale, isNumber := protomessage.ParseDecimal(text)
	if message.FullName() != protomessage.ConfluentDecimal || !isNumber {
		return append(dst, raw...)
	}
	precision := len(strings.TrimPrefix(unscaled.String(), "-"))
	return fmt.Appendf(dst, `{"value":%q,"precision":%d,"scale":%d}`, base64.StdEncoding.EncodeToString(twosComplement(unscaled)), precision, scale)
}

// twosComplement returns the fewest bytes, in big-endian order, that hold a number and its sign.
func twosComplement(number *big.Int) []byte {
	if number.Sign() >= 0 {
		return number.FillBytes(make([]byte, number.BitLen()/8+1))
	}
	data := twosComplement(new(big.Int).Not(number))
	for i := range data {
		data[i] = ^data[i]
	}
	return data
}
