package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
)

const (
	jsonSpace = " \t\r\n"
	// maxJSONDepth is the nesting limit of encoding/json.
	maxJSONDepth = 10_000
)

// isValidJSON uses the faster check only where its recursion cannot go deep.
func isValidJSON(text []byte) bool {
	if len(text) <= maxJSONDepth || bytes.Count(text, []byte("{"))+bytes.Count(text, []byte("[")) <= maxJSONDepth {
		return gjson.ValidBytes(text)
	}
	return json.Valid(text)
}

// isEvent reports whether a text without space around it is a JSON object.
func isEvent(text []byte) bool {
	return len(text) > 0 && text[0] == '{' && isValidJSON(text) && utf8.Valid(text)
}

// isArrayOfEvents reports whether a line is an array, of whose objects an ingestion makes rows too.
func isArrayOfEvents(text []byte) bool {
	return bytes.HasPrefix(text, []byte("[")) && bytes.HasPrefix(bytes.TrimLeft(text[1:], jsonSpace), []byte("{")) && isValidJSON(text)
}

// eachEvent visits the events of a body, and says of each whether it can become rows.
func eachEvent(body []byte, visit func(event []byte, isValid bool) error) error {
	visitElement := func(element []byte) error { return visit(element, isEvent(element) || isArrayOfEvents(element)) }
	return splitEvents(body, func(line []byte) error {
		if isEvent(line) {
			return visit(line, true)
		}
		for len(line) > 0 {
			var value []byte
			value, line = cutJoined(line)
			var err error
			if isArrayOfEvents(value) { // so that the answer counts each of its rows
				err = eachValue(value[1:len(value)-1], visitElement)
			} else {
				err = visit(value, isEvent(value))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// cutJoined takes the first of several objects or arrays from a line, or else all of it. curl -d sends a file without its newlines.
func cutJoined(line []byte) (first, rest []byte) {
	opens := func(text []byte) bool { return len(text) > 0 && (text[0] == '{' || text[0] == '[') }
	end := valueEnd(line)
	rest = trimSpace(line[end:])
	if !opens(line) || !opens(rest) {
		return line, nil
	}
	return line[:end], rest
}

// splitEvents visits the events of a body: the elements of an array, objects that span lines, or else its lines. What is not valid is
// visited too, so every byte but space and an array's punctuation is in some event.
func splitEvents(body []byte, visit func(event []byte) error) error {
	body = bytes.Trim(bytes.TrimPrefix(body, []byte("\uFEFF")), jsonSpace)
	firstLine, _, _ := bytes.Cut(body, []byte("\n"))
	firstLine = bytes.TrimRight(firstLine, jsonSpace)
	switch {
	case len(body) == 0:
		return nil
	case body[0] == '[' && isValidJSON(body):
		return eachValue(body[1:len(body)-1], visit)
	case len(firstLine) == len(body) || isValidJSON(firstLine):
	case areObjects(body):
		return eachValue(body, visit)
	case string(firstLine) == "{" || string(firstLine) == "[": // a line of a damaged document must not pass for an event
		return visit(body)
	}
	for line := range bytes.Lines(body) {
		line = trimSpace(line)
		if len(line) == 0 {
			continue
		}
		if err := visit(line); err != nil {
			return err
		}
	}
	return nil
}

// trimSpace is bytes.Trim with jsonSpace, which would build its set anew for each line.
func trimSpace(text []byte) []byte {
	text = jsonscan.SkipSpace(text)
	for len(text) > 0 && jsonscan.IsSpace(text[len(text)-1]) {
		text = text[:len(text)-1]
	}
	return text
}

func areObjects(text []byte) bool {
	for len(text) > 0 {
		end := valueEnd(text)
		if !isEvent(text[:end]) {
			return false
		}
		text = bytes.TrimLeft(text[end:], jsonSpace)
	}
	return true
}

// eachValue takes valid values with commas or space between them.
func eachValue(text []byte, visit func([]byte) error) error {
	for {
		text = bytes.TrimLeft(text, jsonSpace+",")
		if len(text) == 0 {
			return nil
		}
		end := valueEnd(text)
		if err := visit(bytes.TrimRight(text[:end], jsonSpace)); err != nil {
			return err
		}
		text = text[end:]
	}
}

// valueEnd returns where the value at the start of a text ends, if that value is valid.
func valueEnd(text []byte) int {
	value, _ := jsonscan.Cut(text)
	return cmp.Or(len(value), len(text))
}
