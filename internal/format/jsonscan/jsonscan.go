// Package jsonscan finds where JSON values end, without validating or copying them. Its callers validate the values that they use.
package jsonscan

import "bytes"

// IsSpace reports whether c is white space in JSON.
func IsSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\r' || c == '\t' }

// SkipSpace returns text without the white space at its start.
func SkipSpace(text []byte) []byte {
	for len(text) > 0 && IsSpace(text[0]) {
		text = text[1:]
	}
	return text
}

// Cut returns the value at the start of text, and what follows it. The value is empty unless text shows its end, which for a number
// or a literal takes a byte after it.
func Cut(text []byte) (value, rest []byte) {
	if len(text) > 0 && text[0] != '"' && text[0] != '{' && text[0] != '[' {
		end := max(bytes.IndexAny(text, ",}] \n\r\t"), 0)
		return text[:end], text[end:]
	}
	for at, depth := 0, 0; at < len(text); at++ {
		switch text[at] {
		case '"':
			for at++; at < len(text) && text[at] != '"'; at++ {
				if text[at] == '\\' {
					at++
				}
			}
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		if depth == 0 && at < len(text) {
			return text[:at+1], text[at+1:]
		}
	}
	return nil, nil
}
