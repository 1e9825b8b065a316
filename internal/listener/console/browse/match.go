package browse

import (
	"bytes"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// matcher finds a text in keys, values and headers, ignoring case. It also finds text that JSON holds as escapes.
type matcher struct{ lower []byte }

func (m matcher) matches(r Decoded) bool {
	if len(m.lower) == 0 || m.in(r.key.text()) || m.in(r.value.text()) {
		return true
	}
	for _, h := range r.Headers {
		if m.in([]byte(h.Key)) || m.in(h.Value) {
			return true
		}
	}
	return false
}

func (m matcher) in(data []byte) bool {
	contains := func(text []byte) bool { return bytes.Contains(bytes.ToLower(text), m.lower) }
	return contains(data) || (bytes.IndexByte(data, '\\') >= 0 && contains(unescapeJSON(data)))
}

// unescapeJSON replaces the escapes of JSON strings wherever they are, since JSON may follow a schema id or a log prefix. Other
// backslashes stay.
func unescapeJSON(data []byte) []byte {
	text := make([]byte, 0, len(data))
	for {
		i := bytes.IndexByte(data, '\\')
		if i < 0 {
			return append(text, data...)
		}
		r, size := escape(data[i:])
		text, data = utf8.AppendRune(append(text, data[:i]...), r), data[i+size:]
	}
}

// escape decodes the escape at the start of data, which is a backslash.
func escape(data []byte) (r rune, size int) {
	const unitSize = len(`\u0000`)
	if first, ok := codeUnit(data); ok {
		second, _ := codeUnit(data[unitSize:])
		if pair := utf16.DecodeRune(first, second); pair != unicode.ReplacementChar {
			return pair, 2 * unitSize
		}
		return first, unitSize
	}
	if len(data) > 1 {
		if i := strings.IndexByte(`"\/bfnrt`, data[1]); i >= 0 {
			return rune("\"\\/\b\f\n\r\t"[i]), 2
		}
	}
	return '\\', 1
}

// codeUnit decodes \uXXXX at the start of data.
func codeUnit(data []byte) (rune, bool) {
	if len(data) < 6 || data[0] != '\\' || data[1] != 'u' {
		return 0, false
	}
	unit, err := strconv.ParseUint(string(data[2:6]), 16, 16)
	return rune(unit), err == nil
}
