package jsonscan

import (
	"math/bits"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/tidwall/gjson"
)

// plainEnd returns the index of the first quote, backslash or control character from an index on, or the length of the text. It
// tests eight bytes at once.
func plainEnd(text string, at int) int {
	const ones, highs = 0x0101010101010101, 0x8080808080808080
	for ; at+8 <= len(text); at += 8 {
		s := text[at : at+8]
		word := uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
			uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
		// A subtraction sets the high bit of a byte that is less. Borrows reach only the bytes after the first such one.
		found := (((word ^ ones*'"') - ones) | ((word ^ ones*'\\') - ones) | (word - ones*' ')) &^ word & highs
		if found != 0 {
			return at + bits.TrailingZeros64(found)/8
		}
	}
	for at < len(text) && text[at] != '"' && text[at] != '\\' && text[at] >= ' ' {
		at++
	}
	return at
}

// StringEnd takes the index of an opening quote, and returns that after the closing one. That lies beyond the text if there is none.
func StringEnd(text string, at int) (end int, hasEscapes bool) {
	for at = plainEnd(text, at+1); at < len(text) && text[at] != '"'; at = plainEnd(text, at+1) {
		if text[at] == '\\' {
			hasEscapes = true
			at++
		}
	}
	return at + 1, hasEscapes
}

// Unquote returns the content of a valid string, in the same memory unless it has escapes. Half a surrogate pair becomes U+FFFD.
func Unquote(text string) string {
	if strings.IndexByte(text, '\\') < 0 {
		return text[1 : len(text)-1]
	}
	return gjson.Parse(text).Str
}

// LoneSurrogate returns the first escape in valid JSON that is half a character, which no string can hold, or "".
func LoneSurrogate(text string) string {
	const escapeLength = len(`\ud800`)
	unit := func(s string) rune {
		if len(s) < escapeLength || s[:2] != `\u` {
			return 0
		}
		value, _ := strconv.ParseUint(s[2:escapeLength], 16, 16)
		return rune(value)
	}
	for {
		at := strings.IndexByte(text, '\\')
		if at < 0 {
			return ""
		}
		first := unit(text[at:])
		switch {
		case !utf16.IsSurrogate(first):
			text = text[at+2:]
		case utf16.DecodeRune(first, unit(text[at+escapeLength:])) == unicode.ReplacementChar:
			return text[at : at+escapeLength]
		default:
			text = text[at+2*escapeLength:]
		}
	}
}
