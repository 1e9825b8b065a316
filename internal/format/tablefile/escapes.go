package tablefile

import (
	"strings"
)

// Escapes says where a backslash in a CSV or TSV file escapes the next character.
type Escapes uint8

// The zero Escapes is the first of these that gives a well-formed file.
const (
	EscapesNone   Escapes = iota + 1
	EscapesQuotes         // \" and \\ within quotation marks, as Spark and PHP write them
	EscapesAll            // also outside them, with \n, \t and \N for null, as MySQL and PostgreSQL write them
	escapesSheet          // those, and numberMark
)

const (
	escapedNull = `\N`
	numberMark  = `\#` // begins a number cell of a workbook, which has a decimal point whatever the text cells have
)

// unquotedField interprets the escapes of a field without quotation marks.
func (d dialect) unquotedField(raw string) field {
	switch {
	case raw == escapedNull:
		return field{null: true}
	case d.escapes == escapesSheet && strings.HasPrefix(raw, numberMark):
		return field{text: raw[len(numberMark):], number: true}
	}
	return field{text: d.unescape(raw, false)}
}

// unescape returns the text of a field without its quotation marks.
func (d dialect) unescape(raw string, quoted bool) string {
	if d.escapes < EscapesQuotes || !strings.Contains(raw, `\`) {
		if quoted {
			return strings.ReplaceAll(raw, `""`, `"`)
		}
		return raw
	}
	const letters, controls = "nrt0bfvZ", "\n\r\t\x00\b\f\v\x1a"
	var out strings.Builder
	for i := 0; i < len(raw); i++ {
		c := raw[i]
		switch {
		case i+1 == len(raw):
		case c == '"' && quoted: // doubled
			i++
		case c != '\\':
		case raw[i+1] == '"' || raw[i+1] == '\\':
			i++
			c = raw[i]
		case d.escapes < EscapesAll:
		case raw[i+1] == d.delimiter || strings.IndexByte("\r\n'", raw[i+1]) >= 0:
			i++
			c = raw[i]
		case strings.IndexByte(letters, raw[i+1]) >= 0:
			i++
			c = controls[strings.IndexByte(letters, raw[i])]
		}
		out.WriteByte(c)
	}
	return out.String()
}

// nextQuote returns the index of the first quotation mark that is not escaped, or -1.
func (d dialect) nextQuote(data string) int {
	if d.escapes < EscapesQuotes {
		return strings.IndexByte(data, '"')
	}
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			return i
		case '\\':
			i++
		}
	}
	return -1
}
