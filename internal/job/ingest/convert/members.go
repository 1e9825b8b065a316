package convert

import (
	"bytes"

	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
)

// members calls visit with the name, without its quotes, and the text of each member of a JSON object, until that returns false.
// It reports whether it reached the end of an object that fills the text. Values are delimited, not validated: the decoder
// validates those that are used. encoding/json would take ten times as long over the schema that Connect repeats in each record.
func members(text []byte, visit func(name, value []byte) bool) bool {
	text, ok := cutByte(text, '{')
	if !ok {
		return false
	}
	if rest, empty := cutByte(text, '}'); empty {
		return len(jsonscan.SkipSpace(rest)) == 0
	}
	for {
		var name, value []byte
		name, text = jsonscan.Cut(jsonscan.SkipSpace(text))
		text, ok = cutByte(text, ':')
		if !ok || len(name) < 2 || name[0] != '"' {
			return false
		}
		value, text = jsonscan.Cut(jsonscan.SkipSpace(text))
		if len(value) == 0 || !visit(name[1:len(name)-1], value) {
			return false
		}
		if rest, last := cutByte(text, '}'); last {
			return len(jsonscan.SkipSpace(rest)) == 0
		}
		text, ok = cutByte(text, ',')
		if !ok {
			return false
		}
	}
}

func cutByte(text []byte, first byte) ([]byte, bool) {
	text = jsonscan.SkipSpace(text)
	if len(text) == 0 || text[0] != first {
		return text, false
	}
	return text[1:], true
}

func isNull(value []byte) bool { return value == nil || string(value) == "null" }

// elements is [members] for an array.
func elements(text []byte, visit func(value []byte) bool) bool {
	text, ok := cutByte(text, '[')
	if !ok {
		return false
	}
	if rest, empty := cutByte(text, ']'); empty {
		return len(jsonscan.SkipSpace(rest)) == 0
	}
	for {
		var value []byte
		value, text = jsonscan.Cut(jsonscan.SkipSpace(text))
		if len(value) == 0 || !visit(value) {
			return false
		}
		if rest, last := cutByte(text, ']'); last {
			return len(jsonscan.SkipSpace(rest)) == 0
		}
		text, ok = cutByte(text, ',')
		if !ok {
			return false
		}
	}
}

// memberName resolves the escapes in a name that [members] gives.
func memberName(name []byte) string {
	if bytes.IndexByte(name, '\\') < 0 {
		return string(name)
	}
	text, _ := unquote(`"` + string(name) + `"`)
	return text
}

// isNamed compares a name that [members] gives, mostly without copying it.
func isNamed(name []byte, wanted string) bool {
	if bytes.IndexByte(name, '\\') < 0 {
		return string(name) == wanted
	}
	return memberName(name) == wanted
}
