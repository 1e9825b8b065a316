package topiccmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/units"
)

var errNoObject = errors.New("a record is no JSON object with key, value, headers, timestamp and partition")

// recordFields and headerFields map the fields of our JSON, kcat's and rpk's to ours. Those that map to "" say where a record was
// read, and are no part of it.
var (
	recordFields = map[string]string{
		"key": "key", "key_base64": "key_base64", "value": "value", "payload": "value", "value_base64": "value_base64",
		"headers": "headers", "timestamp": "timestamp", "ts": "timestamp", "partition": "partition",
		"topic": "", "offset": "", "tstype": "", "broker": "",
	}
	headerFields = map[string]string{"name": "name", "key": "name", "value": "value", "value_base64": "value_base64"}
)

// parseJSONRecord parses one JSON object, all of which must find a place in the record. The partition is -1 when it names none.
func parseJSONRecord(text []byte) (*kgo.Record, error) {
	if !utf8.Valid(text) {
		return nil, errors.New("the JSON is not UTF-8; convert it, or put bytes into key_base64 and value_base64")
	}
	if !json.Valid(text) {
		return nil, errNoObject
	}
	f, err := parseFields(text, recordFields)
	if err != nil {
		return nil, err
	}
	r := &kgo.Record{Partition: -1}
	if raw := f["partition"]; raw != nil && json.Unmarshal(raw, &r.Partition) != nil {
		return nil, fmt.Errorf("partition is %.40s: expected a whole number", raw)
	}
	if r.Timestamp, err = parseTimestamp(f["timestamp"]); err != nil {
		return nil, fmt.Errorf("timestamp is %.40s: %w", f["timestamp"], err)
	}
	if r.Key, err = f.bytes("key"); err != nil {
		return nil, err
	}
	if r.Value, err = f.bytes("value"); err != nil {
		return nil, err
	}
	if r.Headers, err = parseJSONHeaders(f["headers"]); err != nil {
		return nil, fmt.Errorf("headers: %w", err)
	}
	return r, nil
}

// eachMember visits the members of an object in order, repeated names too. The value of null is nil.
func eachMember(object []byte, visit func(name string, value json.RawMessage) error) error {
	d := json.NewDecoder(bytes.NewReader(object))
	if open, _ := d.Token(); open != json.Delim('{') {
		return errNoObject
	}
	for d.More() {
		name, err := d.Token()
		var value json.RawMessage
		if err := cmp.Or(err, d.Decode(&value)); err != nil {
			return err
		}
		if string(value) == "null" {
			value = nil
		}
		if err := visit(name.(string), value); err != nil {
			return err
		}
	}
	return nil
}

// fields are the members of an object under our names.
type fields map[string]json.RawMessage

func parseFields(object []byte, known map[string]string) (fields, error) {
	f := fields{}
	return f, eachMember(object, func(name string, value json.RawMessage) error {
		ours, ok := known[strings.ToLower(name)]
		if !ok {
			return fmt.Errorf(`unknown field %.40q; put the content under "value", or leave out --input json to write each line as it is`, name)
		}
		if _, twice := f[ours]; twice && ours != "" {
			return fmt.Errorf("%s is given twice", ours)
		}
		f[ours] = value
		return nil
	})
}

// bytes returns a field that may be given in base64 instead.
func (f fields) bytes(name string) (decoded []byte, err error) {
	switch encoded := f[name+"_base64"]; {
	case encoded == nil:
		return bytesOf(f[name])
	case f[name] != nil:
		return nil, fmt.Errorf("both %s and %[1]s_base64 are given", name)
	case json.Unmarshal(encoded, &decoded) != nil:
		return nil, fmt.Errorf("%s_base64 is not base64", name)
	}
	return decoded, nil
}

// jsonEscape matches the escapes of a string; its group is half a surrogate pair.
var jsonEscape = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f]..)|\\.`)

// bytesOf returns the bytes of a JSON value: the text of a string, nil for null or nothing, otherwise its JSON text.
func bytesOf(raw json.RawMessage) ([]byte, error) {
	if raw == nil || string(raw) == "null" {
		return nil, nil
	}
	if raw[0] != '"' {
		return raw, nil
	}
	var text string
	if err := json.Unmarshal(raw, &text); err != nil {
		return nil, err
	}
	if strings.ContainsRune(text, utf8.RuneError) { // which the decoder may have substituted
		for _, escape := range jsonEscape.FindAllSubmatch(raw, -1) {
			if escape[1] != nil {
				return nil, fmt.Errorf("%s is half a surrogate pair, which UTF-8 cannot hold", escape[1])
			}
		}
	}
	return []byte(text), nil
}

// parseTimestamp returns the zero time for none.
func parseTimestamp(raw json.RawMessage) (t time.Time, err error) {
	text := strings.Trim(string(raw), `"`)
	if raw == nil {
		return t, nil
	}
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

// parseJSONHeaders reads a list of objects, one object of names and values, or kcat's list of alternating names and values.
func parseJSONHeaders(raw json.RawMessage) (headers []kgo.RecordHeader, err error) {
	add := func(name string, f fields) error {
		value, err := f.bytes("value")
		headers = append(headers, kgo.RecordHeader{Key: name, Value: value})
		return err
	}
	malformed := errors.New(`expected a list of {"name": ..., "value": ...}`)
	var items []json.RawMessage
	switch {
	case raw == nil:
	case raw[0] == '{':
		err = eachMember(raw, func(name string, value json.RawMessage) error { return add(name, fields{"value": value}) })
	case json.Unmarshal(raw, &items) != nil:
		return nil, malformed
	}
	for ; len(items) > 0 && err == nil; items = items[1:] {
		var f fields
		if items[0][0] == '{' {
			f, err = parseFields(items[0], headerFields)
		} else if len(items) > 1 && items[0][0] == '"' {
			f, items = fields{"name": items[0], "value": items[1]}, items[1:]
		}
		var name string
		if err != nil || json.Unmarshal(f["name"], &name) != nil {
			return nil, cmp.Or(err, malformed)
		}
		err = add(name, f)
	}
	return headers, err
}
