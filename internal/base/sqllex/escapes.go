package sqllex

import (
	"errors"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// ErrEscape is the error of [Unescape].
var ErrEscape = errors.New("an escape in a string gives no character of UTF-8, or a zero byte")

// Unescape returns the value of a [String] that begins with E, as PostgreSQL reads it.
func Unescape(token string) (string, error) {
	var value []byte
	for rest := token[2 : len(token)-1]; rest != ""; {
		switch rest[0] {
		case '\\':
			value, rest = appendEscape(value, rest[1:])
		case '\'': // which is doubled
			value, rest = append(value, '\''), rest[2:]
		default:
			value, rest = append(value, rest[0]), rest[1:]
		}
	}
	text := string(value)
	if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
		return "", ErrEscape
	}
	return text, nil
}

// appendEscape takes the text after a backslash. For an invalid escape it appends a zero byte.
func appendEscape(value []byte, text string) (_ []byte, rest string) {
	if code, length := leadingNumber(text, 8, 3); length > 0 {
		return append(value, byte(code)), text[length:]
	}
	switch text[0] {
	case 'x':
		if code, length := leadingNumber(text[1:], 16, 2); length > 0 {
			return append(value, byte(code)), text[1+length:]
		}
	case 'u', 'U':
		r, rest := codePoint(text)
		if utf16.IsSurrogate(r) && (strings.HasPrefix(rest, `\u`) || strings.HasPrefix(rest, `\U`)) {
			low, after := codePoint(rest[1:])
			if pair := utf16.DecodeRune(r, low); pair != utf8.RuneError {
				r, rest = pair, after
			}
		}
		if !utf8.ValidRune(r) {
			r = 0
		}
		return utf8.AppendRune(value, r), rest
	case 'b', 'f', 'n', 'r', 't':
		return append(value, "\b\f\n\r\t"[strings.IndexByte("bfnrt", text[0])]), text[1:]
	}
	return append(value, text[0]), text[1:]
}

// codePoint reads uXXXX or UXXXXXXXX. It returns 0 if digits are missing.
func codePoint(text string) (_ rune, rest string) {
	digits := 4
	if text[0] == 'U' {
		digits = 8
	}
	code, length := leadingNumber(text[1:], 16, digits)
	if length < digits {
		code = 0
	}
	return rune(code), text[1+length:]
}

func leadingNumber(text string, base, maxDigits int) (value uint64, length int) {
	for length = min(maxDigits, len(text)); length > 0; length-- {
		if value, err := strconv.ParseUint(text[:length], base, 32); err == nil {
			return value, length
		}
	}
	return 0, 0
}
