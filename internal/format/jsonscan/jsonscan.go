// Package jsonscan checks JSON text and divides it into values, without copying them.
package jsonscan

import (
	"iter"
	"strings"
	"unsafe"
)

// View returns a string that shares the memory of some bytes. They must not change while it, or a part of it, is in use.
func View(text []byte) string { return unsafe.String(unsafe.SliceData(text), len(text)) }

// IsSpace reports whether c is white space in JSON.
func IsSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\r' || c == '\t' }

// SkipSpace returns text without the white space at its start.
func SkipSpace[T string | []byte](text T) T {
	for len(text) > 0 && IsSpace(text[0]) {
		text = text[1:]
	}
	return text
}

// Cut returns the value at the start of text, and what follows it. It validates nothing. The value is empty unless text shows its end,
// which for a number or a literal takes a byte after it.
func Cut(text []byte) (value, rest []byte) {
	end, isEnded := valueEnd(View(text))
	if !isEnded {
		return nil, nil
	}
	return text[:end], text[end:]
}

// valueEnd reports false for a string, object or array that does not end.
func valueEnd(text string) (end int, isEnded bool) {
	if len(text) > 0 && text[0] != '"' && text[0] != '{' && text[0] != '[' {
		for at := range len(text) {
			if c := text[at]; c == ',' || c == '}' || c == ']' || IsSpace(c) {
				return at, true
			}
		}
		return 0, true
	}
	for at, depth := 0, 0; at < len(text); at++ {
		switch text[at] {
		case '"':
			at, _ = StringEnd(text, at)
			at--
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		if depth == 0 && at < len(text) {
			return at + 1, true
		}
	}
	return 0, false
}

// Members yields the texts of the keys and values of a valid object, or of the elements of a valid array with empty keys.
func Members(text string) iter.Seq2[string, string] {
	return func(yield func(key, value string) bool) {
		isObject := strings.HasPrefix(text, "{")
		rest := text
		next := func() string {
			rest = SkipSpace(rest[min(1, len(rest)):]) // after a bracket, a comma or a colon
			end, _ := valueEnd(rest)
			value := rest[:end]
			rest = SkipSpace(rest[end:])
			return value
		}
		for {
			var key string
			if isObject {
				key = next()
			}
			if value := next(); value == "" || !yield(key, value) {
				return
			}
		}
	}
}
