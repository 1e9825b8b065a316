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
		case '\'':
			value, rest = appendQuote(value, token[len(token)-len(rest):])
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

// appendQuote takes the rest of a token after a quote, which is doubled or ends a part that is continued. Its rest lacks the last quote.
func appendQuote(value []byte, text string) (_ []byte, rest string) {
	gap := continuation(text)
	if gap == 0 {
		value = append(value, '\'')
	}
	return value, text[gap+1 : len(text)-1]
}

// IsContinued reports whether a [String] that begins with E has several parts. DuckDB would not read the escapes of the later ones.
func IsContinued(token string) bool {
	_, length := quoted(String, token, 1, true)
	return length < len(token)
}

// Unquote returns the value of a [Quoted], or of a [String] that does not begin with E.
func Unquote(token string) string {
	if token[0] == '$' {
		tag := strings.IndexByte(token[1:], '$') + 2
		return token[tag : len(token)-tag]
	}
	quote := token[:1]
	return strings.ReplaceAll(token[1:len(token)-1], quote+quote, quote)
}

// EscapedByte takes the text after a backslash, which is not empty. It returns the byte that its start stands for, and the length of that.
func EscapedByte(text string) (_ byte, length int) {
	switch text[0] {
	case '0', '1', '2', '3', '4', '5', '6', '7':
		code, length := leadingNumber(text, 8, 3)
		return byte(code), length
	case 'x':
		if code, length := leadingNumber(text[1:], 16, 2); length > 0 {
			return byte(code), 1 + length
		}
	case 'b', 'f', 'n', 'r', 't':
		return "\b\f\n\r\t"[strings.IndexByte("bfnrt", text[0])], 1
	}
	return text[0], 1
}

// appendEscape takes the text after a backslash. For an invalid escape it appends a zero byte.
func appendEscape(value []byte, text string) (_ []byte, rest string) {
	if text[0] != 'u' && text[0] != 'U' {
		c, length := EscapedByte(text)
		return append(value, c), text[length:]
	}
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
