package topiccmd

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
)

var errNoObject = errors.New("a record is no JSON object with key, value, headers, timestamp and partition")

// maxJSONDepth is the nesting limit of encoding/json.
const maxJSONDepth = 10_000

// field is a member of a record or a header.
type field int

// The base64 of a key or value follows it.
const (
	ignoredField field = iota // it says where a record was read, and is no part of it
	keyField
	keyBase64Field
	valueField
	valueBase64Field
	headersField
	timestampField
	partitionField
	nameField
)

var fieldNames = [...]string{"", "key", "key_base64", "value", "value_base64", "headers", "timestamp", "partition", "name"}

// recordFields and headerFields have the names of our JSON, kcat's and rpk's.
var (
	recordFields = map[string]field{
		"key": keyField, "key_base64": keyBase64Field, "value": valueField, "payload": valueField, "value_base64": valueBase64Field,
		"headers": headersField, "timestamp": timestampField, "ts": timestampField, "partition": partitionField,
		"topic": ignoredField, "offset": ignoredField, "tstype": ignoredField, "broker": ignoredField,
	}
	headerFields = map[string]field{"name": nameField, "key": nameField, "value": valueField, "value_base64": valueBase64Field}
)

// parseJSONRecord parses one JSON object, all of which must find a place in the record. The partition is -1 when it names none.
func parseJSONRecord(text []byte) (*kgo.Record, error) {
	if !utf8.Valid(text) {
		return nil, errors.New("the JSON is not UTF-8; convert it, or put bytes into key_base64 and value_base64")
	}
	object := jsonscan.SkipSpace(jsonscan.View(text))
	checker := jsonscan.Checker{MaxDepth: maxJSONDepth}
	if checker.CheckWhole(object) != nil || object[0] != '{' {
		return nil, errNoObject
	}
	f, err := parseFields(object, recordFields)
	if err != nil {
		return nil, err
	}
	r := &kgo.Record{Partition: -1}
	if f.has(partitionField) {
		partition, err := strconv.ParseInt(f[partitionField], 10, 32)
		if err != nil {
			return nil, fmt.Errorf("partition is %.40s: expected a whole number", f[partitionField])
		}
		r.Partition = int32(partition)
	}
	if f.has(timestampField) {
		if r.Timestamp, err = parseTimestamp(f[timestampField]); err != nil {
			return nil, fmt.Errorf("timestamp is %.40s: %w", f[timestampField], err)
		}
	}
	if r.Key, err = f.bytes(keyField); err != nil {
		return nil, err
	}
	if r.Value, err = f.bytes(valueField); err != nil {
		return nil, err
	}
	if f.has(headersField) {
		if r.Headers, err = parseJSONHeaders(f[headersField]); err != nil {
			return nil, fmt.Errorf("headers: %w", err)
		}
	}
	return r, nil
}

// fields has the JSON of each member of an object, or "".
type fields [len(fieldNames)]string

func parseFields(object string, known map[string]field) (f fields, _ error) {
	for key, value := range jsonscan.Members(object) {
		name := jsonscan.Unquote(key)
		ours, ok := known[strings.ToLower(name)]
		if !ok {
			return f, fmt.Errorf(`unknown field %.40q; put the content under "value", or leave out --input json to write each line as it is`, name)
		}
		if f[ours] != "" && ours != ignoredField {
			return f, fmt.Errorf("%s is given twice", fieldNames[ours])
		}
		f[ours] = value
	}
	return f, nil
}

func (f *fields) has(which field) bool { return f[which] != "" && f[which] != "null" }

// bytes returns a copy of a field that may be given in base64 instead: the text of a string, nil for null or nothing, and otherwise its JSON.
func (f *fields) bytes(plain field) ([]byte, error) {
	text, encoded := f[plain], f[plain+1]
	switch {
	case f.has(plain) && f.has(plain+1):
		return nil, fmt.Errorf("both %s and %[1]s_base64 are given", fieldNames[plain])
	case f.has(plain + 1):
		if encoded[0] == '"' {
			if decoded, err := base64.StdEncoding.DecodeString(jsonscan.Unquote(encoded)); err == nil {
				return decoded, nil
			}
		}
		return nil, fmt.Errorf("%s_base64 is not base64", fieldNames[plain])
	case !f.has(plain):
		return nil, nil
	case text[0] != '"':
		return []byte(text), nil
	}
	if escape := jsonscan.LoneSurrogate(text); escape != "" {
		return nil, fmt.Errorf("%s is half a surrogate pair, which UTF-8 cannot hold", escape)
	}
	return []byte(jsonscan.Unquote(text)), nil
}

func parseTimestamp(raw string) (t time.Time, err error) {
	text := strings.Trim(raw, `"`)
	if ms, notNumber := strconv.ParseInt(text, 10, 64); notNumber == nil {
		t = time.UnixMilli(ms)
	} else if t, err = units.ParseTime(text, time.Now()); err != nil {
		return t, errors.New("expected whole milliseconds since 1970, or a time such as 2026-01-31T08:00:00Z")
	}
	if !time.Unix(0, t.UnixNano()).Equal(t) { // the client counts in nanoseconds
		return t, cmp.Or(units.CheckEpochMillis(t.UnixMilli()), errors.New("expected a time from 1678 to 2261"))
	}
	return t, nil
}

var errMalformedHeaders = errors.New(`expected a list of {"name": ..., "value": ...}`)

// parseJSONHeaders reads a list of objects, one object of names and values, or kcat's list of alternating names and values.
func parseJSONHeaders(raw string) (headers []kgo.RecordHeader, err error) {
	if raw[0] != '{' && raw[0] != '[' {
		return nil, errMalformedHeaders
	}
	var name string // of kcat's list, while its value is to come
	for key, item := range jsonscan.Members(raw) {
		f := fields{nameField: cmp.Or(key, name), valueField: item}
		switch {
		case f[nameField] != "":
			name = ""
		case item[0] == '{':
			if f, err = parseFields(item, headerFields); err != nil {
				return nil, err
			}
		default:
			name = item
			continue
		}
		if !strings.HasPrefix(f[nameField], `"`) {
			return nil, errMalformedHeaders
		}
		value, err := f.bytes(valueField)
		if err != nil {
			return nil, err
		}
		headers = append(headers, kgo.RecordHeader{Key: strings.Clone(jsonscan.Unquote(f[nameField])), Value: value})
	}
	if name != "" {
		return nil, errMalformedHeaders
	}
	return headers, nil
}
