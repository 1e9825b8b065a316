package tablefile

import (
	"errors"
	"fmt"
	"io"
	"strings"
)

// field is a CSV field. encoding/csv will not do here: it hides whether a field was quoted, which tells an empty string from
// null, and it rewrites line ends inside quotes.
type field struct {
	text   string
	quoted bool
}

func (f field) empty() bool { return strings.TrimSpace(f.text) == "" }

type dialect struct {
	delimiter byte
	noQuotes  bool
	padded    bool // spaces follow the delimiter
}

// csvScanner splits text into records, as RFC 4180 with any delimiter and line end.
type csvScanner struct {
	*textBuffer
	dialect
	fields []field
}

var (
	errIncomplete = errors.New("the record continues past the buffer")
	errAfterQuote = errors.New(`text follows a closing quotation mark; write one inside a field as "", or use --no-quotes`)
)

// record returns the next record, valid until the next call, and its first line.
func (s *csvScanner) record() ([]field, int64, error) {
	for {
		if s.data == "" && s.eof {
			return nil, s.line, io.EOF
		}
		line := s.line
		n, err := s.split()
		if err == nil {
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

// skipTo discards the lines before the given one, whatever quotes they hold.
func (s *csvScanner) skipTo(line int64) (err error) {
	lines := csvScanner{textBuffer: s.textBuffer, dialect: dialect{delimiter: s.delimiter, noQuotes: true}}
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
				f, i = field{text, true}, i+n
			case delimiter != '\t' || errors.Is(err, errIncomplete): // most writers of TSV do not quote, so there it is text
				return 0, err
			}
		}
		if !f.quoted {
			start := i
			for i < len(data) && data[i] != delimiter && data[i] != '\n' && data[i] != '\r' {
				i++
			}
			f.text = data[start:i]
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
		next := strings.IndexByte(data[n:], '"')
		if next < 0 && s.eof {
			return "", 0, errors.New("the quotation mark is never closed; if it is ordinary text, use --no-quotes")
		}
		if next < 0 {
			return "", 0, errIncomplete
		}
		if n += next + 1; n == len(data) || data[n] != '"' {
			break
		}
	}
	text = strings.ReplaceAll(data[1:n-1], `""`, `"`)
	for n < len(data) && data[n] == ' ' && s.delimiter != ' ' {
		n++
	}
	if n < len(data) && data[n] != s.delimiter && data[n] != '\n' && data[n] != '\r' {
		return "", 0, errAfterQuote
	}
	return text, n, nil
}
