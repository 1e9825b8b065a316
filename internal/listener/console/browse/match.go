package browse

import (
	"bytes"
	"encoding/hex"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// matcher finds a text in keys, values and headers, ignoring case. It also finds what the console shows in place of the stored bytes:
// JSON with other spacing or other escapes, and hex.
type matcher struct {
	lower []byte
	// unescaped is lower without JSON's escapes, and compact is that without the spaces that JSON may have. The latter is nil if the
	// text has none of JSON's punctuation.
	unescaped, compact []byte
	binary             []byte // nil unless the text is hex
}

func newMatcher(text string) matcher {
	m := matcher{lower: bytes.ToLower([]byte(text)), unescaped: bytes.ToLower(unescapeJSON([]byte(text)))}
	if bytes.ContainsAny(m.unescaped, punctuation) {
		m.compact = compactJSON(bytes.TrimSpace(m.unescaped))
	}
	if decoded, err := hex.DecodeString(strings.Join(strings.Fields(text), "")); err == nil && len(decoded) > 0 {
		m.binary = decoded
	}
	return m
}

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
	text := bytes.ToLower(data)
	if bytes.Contains(text, m.lower) {
		return true
	}
	hasEscapes := bytes.IndexByte(data, '\\') >= 0
	if hasEscapes {
		text = bytes.ToLower(unescapeJSON(data))
	}
	switch {
	case hasEscapes && bytes.Contains(text, m.lower):
		return true
	case (hasEscapes || len(m.unescaped) != len(m.lower)) && bytes.Contains(text, m.unescaped):
		return true
	case m.compact != nil && beginsAsJSON(text) && bytes.Contains(compactJSON(text), m.compact):
		return true
	}
	return m.binary != nil && bytes.Contains(data, m.binary) && isBinary(data)
}

const (
	punctuation = "{}[],:"
	spaces      = " \t\r\n"
)

func beginsAsJSON(text []byte) bool {
	text = bytes.TrimLeft(text, spaces)
	return len(text) > 0 && (text[0] == '{' || text[0] == '[')
}

// compactJSON drops the spaces beside punctuation. It does so within strings too, since a sought text may begin within one.
func compactJSON(text []byte) []byte {
	compact := make([]byte, 0, len(text))
	for {
		i := bytes.IndexAny(text, punctuation)
		if i < 0 {
			return append(compact, text...)
		}
		compact = append(compact, bytes.TrimRight(text[:i], spaces)...)
		compact = append(compact, text[i])
		text = bytes.TrimLeft(text[i+1:], spaces)
	}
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
