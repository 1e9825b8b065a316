package convert

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
	"uuid"

	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
)

// maxDocumentDepth is above MongoDB's own limit.
const maxDocumentDepth = 200

var errNoExtendedJSON = errors.New("not valid Extended JSON")

// appendPlain appends a value of MongoDB's Extended JSON, in any of its modes, as plain JSON. A type that has no exact plain form,
// such as a regular expression, stays an object.
func appendPlain(dst, value []byte, depth int) ([]byte, error) {
	switch {
	case depth > maxDocumentDepth:
		return dst, fmt.Errorf("it is nested deeper than %d levels", maxDocumentDepth)
	case value[0] == '[':
		return appendPlainArray(dst, value, depth)
	case value[0] != '{':
		return appendPlainScalar(dst, string(value)), nil
	}
	if plain, ok := appendTyped(dst, value); ok {
		return plain, nil
	}
	dst = append(dst, '{')
	separator := ""
	var err error
	complete := members(value, func(name, member []byte) bool {
		dst = fmt.Appendf(dst, `%s"%s":`, separator, name)
		separator = ","
		dst, err = appendPlain(dst, member, depth+1)
		return err == nil
	})
	if err == nil && !complete {
		err = errNoExtendedJSON
	}
	return append(dst, '}'), err
}

func appendPlainArray(dst, value []byte, depth int) ([]byte, error) {
	dst = append(dst, '[')
	rest := value[1:]
	if _, empty := cutByte(rest, ']'); empty {
		return append(dst, ']'), nil
	}
	for {
		element, after := jsonscan.Cut(jsonscan.SkipSpace(rest))
		if len(element) == 0 {
			return dst, errNoExtendedJSON
		}
		var err error
		dst, err = appendPlain(dst, element, depth+1)
		if err != nil {
			return dst, err
		}
		if _, last := cutByte(after, ']'); last {
			return append(dst, ']'), nil
		}
		var more bool
		rest, more = cutByte(after, ',')
		if !more {
			return dst, errNoExtendedJSON
		}
		dst = append(dst, ',')
	}
}

// appendPlainScalar quotes the doubles that JSON lacks, and that the default mode writes all the same.
func appendPlainScalar(dst []byte, value string) []byte {
	if isNonFinite(value) {
		return strconv.AppendQuote(dst, value)
	}
	return append(dst, value...)
}

func isNonFinite(text string) bool { return text == "NaN" || text == "Infinity" || text == "-Infinity" }

// appendTyped appends the plain form of an object such as {"$date": 0}, and reports whether it has one.
func appendTyped(dst, object []byte) ([]byte, bool) {
	var kind string
	var value, subtype gjson.Result
	complete := members(object, func(name, member []byte) bool {
		switch {
		case kind == "" && len(name) > 0 && name[0] == '$':
			kind = string(name)
			value = gjson.ParseBytes(member)
		case kind == "$binary" && string(name) == "$type":
			subtype = gjson.ParseBytes(member)
		default:
			return false
		}
		return true
	})
	if !complete {
		return dst, false
	}
	switch kind {
	case "$oid", "$numberDecimal", "$symbol":
		return append(dst, value.Raw...), value.Type == gjson.String
	case "$numberInt", "$numberLong", "$numberDouble":
		isNumber := json.Valid([]byte(value.Str)) && gjson.Parse(value.Str).Type == gjson.Number
		return appendPlainScalar(dst, value.Str), isNumber || isNonFinite(value.Str)
	case "$date":
		return appendDate(dst, value)
	case "$binary":
		if value.IsObject() {
			return appendBinary(dst, value.Get("base64").Str, value.Get("subType").Str)
		}
		return appendBinary(dst, value.Str, subtype.Str)
	}
	return dst, false
}

func appendDate(dst []byte, value gjson.Result) ([]byte, bool) {
	if value.Type == gjson.String {
		return append(dst, value.Raw...), true
	}
	count := value.Raw
	if value.IsObject() {
		count = value.Get("$numberLong").Str
	}
	ms, err := strconv.ParseInt(count, 10, 64)
	return strconv.AppendQuote(dst, time.UnixMilli(ms).UTC().Format(time.RFC3339Nano)), err == nil
}

// appendBinary appends generic bytes as base64, and a UUID as its usual text.
func appendBinary(dst []byte, text, subtype string) ([]byte, bool) {
	data, err := base64.StdEncoding.DecodeString(text)
	switch {
	case err == nil && subtype == "00":
		return arrowtext.AppendJSONString(dst, text), true
	case err == nil && subtype == "04" && len(data) == len(uuid.UUID{}):
		return strconv.AppendQuote(dst, uuid.UUID(data).String()), true
	}
	return dst, false
}
