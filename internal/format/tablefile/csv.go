package tablefile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// field is a CSV field. encoding/csv will not do here: it hides whether a field was quoted, which tells an empty string from
// null, and it rewrites line ends inside quotes.
type field struct {
	text   string
	quoted bool
	number bool // see numberMark
	null   bool // \N, which unlike an empty field does not make a row blank
}

func (f field) empty() bool { return strings.TrimSpace(f.text) == "" }

func (f field) opensQuote() bool { return !f.quoted && strings.HasPrefix(f.text, `"`) }

type dialect struct {
	delimiter byte
	noQuotes  bool
	padded    bool // spaces follow the delimiter
	escapes   Escapes
}

// csvScanner splits text into records, as RFC 4180 with any delimiter and line end.
type csvScanner struct {
	*textBuffer
	dialect
	fields []field

	// width, if above 1, is the number of fields of a row. It shows a stray quotation mark: one that would join whole rows.
	width     int
	skipStray bool  // such a mark is text
	strayLine int64 // of the first
}

var (
	errIncomplete = errors.New("the record continues past the buffer")
	errAfterQuote = errors.New(`text follows a closing quotation mark; write one inside a field as "", or use --escapes or --no-quotes`)
)

// record returns the next record, valid until the next call, and its first line.
func (s *csvScanner) record() ([]field, int64, error) {
	for {
		if s.data == "" && s.eof {
			return nil, s.line, io.EOF
		}
		line := s.line
		n, err := s.split()
		if s.joinsRows(n, err) {
			s.strayLine = cmp.Or(s.strayLine, line)
			if s.skipStray {
				n, err = s.splitUnquoted()
			}
		}
		if err == nil {
			if s.skipStray && slices.ContainsFunc(s.fields, field.opensQuote) && !s.noQuotes {
				s.strayLine = cmp.Or(s.strayLine, line)
			}
			_, err = s.take(n)
			return s.fields, line, err
		}
		if !errors.Is(err, errIncomplete) {
			return nil, line, fmt.Errorf("line %d, column %d: %w", line, len(s.fields)+1, err)
		}
		if err := s.fill(); err != nil {
			return nil, line, err
		}
	}
}

// joinsRows reports whether quotation marks hide delimiters or line ends in a result of split, although each of its lines has
// the fields of a row.
func (s *csvScanner) joinsRows(n int, err error) bool {
	const longRecord = 1 << 20
	switch {
	case s.width < 2 || s.noQuotes:
		return false
	case errors.Is(err, errIncomplete) && s.skipStray && len(s.data) > longRecord: // the mark may never be closed
		n = strings.LastIndexByte(s.data, '\n')
	case err != nil || !slices.ContainsFunc(s.fields, func(f field) bool { return f.quoted }):
		return false
	case len(s.fields) == s.width && !strings.ContainsAny(strings.TrimRight(s.data[:n], "\r\n"), "\r\n"):
		return false
	}
	lines := 0
	for line := range strings.FieldsFuncSeq(s.data[:max(n, 0)], func(r rune) bool { return r == '\n' || r == '\r' }) {
		if strings.Count(line, string(s.delimiter)) != s.width-1 {
			return false
		}
		lines++
	}
	return lines > 0
}

func (s *csvScanner) splitUnquoted() (int, error) {
	s.noQuotes = true
	defer func() { s.noQuotes = false }()
	return s.split()
}

// skipTo discards the lines before the given one, whatever quotes they hold.
func (s *csvScanner) skipTo(line int64) (err error) {
	lines := csvScanner{textBuffer: s.textBuffer, delimiter: s.delimiter, noQuotes: true}
	for s.line < line && err == nil {
		_, _, err = lines.record()
	}
	return err
}

// split parses the record at the start of data into fields and returns its length.
func (s *csvScanner) split() (int, error) {
	data, delimiter := s.data, s.delimiter
	s.fields = s.fields[:0]
	for i := 0; len(s.fields) < MaxColumns; i++ {
		for s.padded && i < len(data) && data[i] == ' ' {
			i++
		}
		var f field
		if i < len(data) && data[i] == '"' && !s.noQuotes {
			text, n, err := s.quotedField(data[i:])
			switch {
			case err == nil:
				f, i = field{text: text, quoted: true}, i+n
			case delimiter != '\t' || errors.Is(err, errIncomplete): // most writers of TSV do not quote, so there it is text
				return 0, err
			}
		}
		if !f.quoted {
			start := i
			for i < len(data) && data[i] != delimiter && data[i] != '\n' && data[i] != '\r' {
				if data[i] == '\\' && s.escapes >= EscapesAll && i+1 < len(data) {
					i++
				}
				i++
			}
			f.text = data[start:i]
			if s.escapes >= EscapesAll {
				f = s.unquotedField(f.text)
			}
		}
		s.fields = append(s.fields, f)
		switch rest := data[i:]; {
		case rest != "" && rest[0] == delimiter:
		case !s.eof && (rest == "" || rest == "\r"):
			return 0, errIncomplete
		case strings.HasPrefix(rest, "\r\n"):
			return i + 2, nil
		default:
			return min(i+1, len(data)), nil
		}
	}
	return 0, fmt.Errorf("more than %d columns", MaxColumns)
}

func (s *csvScanner) quotedField(data string) (text string, n int, err error) {
	for n = 1; ; n++ {
		next := s.nextQuote(data[n:])
		if next < 0 && s.eof {
			return "", 0, errors.New("the quotation mark is never closed; if it is ordinary text, use --no-quotes")
		}
		if next < 0 {
			return "", 0, errIncomplete
		}
		n += next + 1
		if n == len(data) || data[n] != '"' {
			break
		}
	}
	text = s.unescape(data[1:n-1], true)
	for n < len(data) && data[n] == ' ' && s.delimiter != ' ' {
		n++
	}
	if n < len(data) && data[n] != s.delimiter && data[n] != '\n' && data[n] != '\r' {
		return "", 0, errAfterQuote
	}
	return text, n, nil
}
