package sqlrows

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// Format has the options of a COPY in text or CSV.
type Format struct {
	IsCSV                    bool
	Delimiter, Quote, Escape byte
	Null                     string
}

// Reader divides the data of COPY FROM into rows. Unlike the readers of files it guesses nothing, and tells "" from a null.
type Reader struct {
	format  Format
	input   *bufio.Reader
	columns int
	// isSpecial has the bytes that end a run of plain ones outside quotes.
	isSpecial [256]bool

	lines, firstLine int64
	rowBytes         int
	long             []byte // a line that does not fit the input's buffer
	values           []byte
	fields           [][]byte // parts of values, or of its earlier arrays
}

// NewReader returns a reader of rows that have at most a number of columns.
func NewReader(input io.Reader, format Format, columns int) *Reader {
	r := &Reader{format: format, input: bufio.NewReaderSize(input, 64<<10), columns: columns, values: []byte{}}
	opener := byte('\\')
	if format.IsCSV {
		opener = format.Quote
	}
	for _, c := range []byte{format.Delimiter, opener, '\r', '\n'} {
		r.isSpecial[c] = true
	}
	return r
}

// Place names the line on which the last row, or the one that failed, begins. The first is 1.
func (r *Reader) Place() (unit string, number int64) { return "line", r.firstLine }

// Next returns the texts of a row, with nil for a null, or [io.EOF] at the end of the input. They are valid until the next call.
func (r *Reader) Next() ([][]byte, error) {
	r.firstLine = r.lines + 1
	r.rowBytes = 0
	r.long = emptied(r.long)
	r.values = emptied(r.values)
	clear(r.fields)
	r.fields = r.fields[:0]
	rest, err := r.readLine()
	if err != nil {
		return nil, err
	}
	if after, isMarked := bytes.CutPrefix(rest, []byte(`\.`)); isMarked && isLineEnd(after) {
		return nil, r.afterEndMarker()
	}
	for {
		if rest, err = r.readField(rest); err != nil {
			return nil, err
		}
		switch {
		case isLineEnd(rest):
			return r.fields, nil
		case rest[0] == '\r':
			return nil, errorf("22P04", `a carriage return is neither quoted nor escaped; lines must end with \n or \r\n`)
		case len(r.fields) == r.columns:
			return nil, errorf("22P04", "expected %d values, but found more", r.columns)
		}
		rest = rest[1:]
	}
}

// emptied drops a buffer that a long row has grown, since a COPY that waits for its client has no memory reserved.
func emptied(buffer []byte) []byte {
	const maxKeptBytes = 128 << 10
	if cap(buffer) > maxKeptBytes {
		return []byte{}
	}
	return buffer[:0]
}

func isLineEnd(text []byte) bool { return len(text) == 0 || text[0] == '\n' || string(text) == "\r\n" }

// afterEndMarker refuses further lines, which PostgreSQL would silently drop.
func (r *Reader) afterEndMarker() error {
	for {
		line, err := r.readLine()
		if err != nil {
			return err
		}
		if !isLineEnd(line) {
			return errorf("22P04", `\. ends the data, but more lines follow`)
		}
	}
}

// readLine returns a line with its end, unless the input ends without one. It is valid until the next call.
func (r *Reader) readLine() ([]byte, error) {
	r.long = r.long[:0]
	for {
		line, err := r.input.ReadSlice('\n')
		r.rowBytes += len(line)
		if r.rowBytes > MaxBytes {
			return nil, errorf("54000", "the row has more than %d bytes; a quote may not be closed", MaxBytes)
		}
		isPart := errors.Is(err, bufio.ErrBufferFull)
		if isPart || len(r.long) > 0 {
			r.long = append(r.long, line...)
			line = r.long
		}
		if isPart {
			continue
		}
		if r.lines == 0 {
			line = bytes.TrimPrefix(line, []byte("\uFEFF")) // spreadsheets write a byte order mark
		}
		if err != nil && (len(line) == 0 || !errors.Is(err, io.EOF)) {
			return nil, err
		}
		r.lines++
		return line, checkEncoding(line)
	}
}

// readField adds the first field of a text, which may go on in the next lines. It returns what follows in the last of those.
func (r *Reader) readField(text []byte) (rest []byte, err error) {
	isFieldEnd := func(text []byte) bool {
		return len(text) == 0 || text[0] == r.format.Delimiter || text[0] == '\n' || text[0] == '\r'
	}
	if null := r.format.Null; len(text) >= len(null) && string(text[:len(null)]) == null && isFieldEnd(text[len(null):]) {
		r.fields = append(r.fields, nil)
		return text[len(null):], nil
	}
	start := len(r.values)
	hasEscapes := false
	for {
		plain := 0
		for plain < len(text) && !r.isSpecial[text[plain]] {
			plain++
		}
		r.values = append(r.values, text[:plain]...)
		text = text[plain:]
		if isFieldEnd(text) {
			break
		}
		if r.format.IsCSV {
			text, err = r.readQuoted(text[1:])
		} else {
			hasEscapes = true
			text, err = r.readEscape(text[1:])
		}
		if err != nil {
			return nil, err
		}
	}
	r.fields = append(r.fields, r.values[start:])
	if hasEscapes {
		err = checkEncoding(r.values[start:])
	}
	return text, err
}

// readQuoted takes the text after an opening quote, and returns that after the closing one.
func (r *Reader) readQuoted(text []byte) (rest []byte, err error) {
	quote, escape := r.format.Quote, r.format.Escape
	for err == nil {
		for at := 0; at < len(text); at++ {
			if text[at] == escape && at+1 < len(text) && (text[at+1] == quote || text[at+1] == escape) {
				at++
			} else if text[at] == quote {
				return text[at+1:], nil
			}
			r.values = append(r.values, text[at])
		}
		text, err = r.readLine()
	}
	if errors.Is(err, io.EOF) {
		err = errorf("22P04", "a quote is not closed")
	}
	return nil, err
}

// readEscape takes the text after a backslash.
func (r *Reader) readEscape(text []byte) (rest []byte, err error) {
	if len(text) == 0 || text[0] == '.' {
		return nil, errorf("22P04", `a backslash is before a dot or at the end of the data; write it as \\`)
	}
	c, length := sqllex.EscapedByte(string(text[:min(len(text), len("xff"))]))
	if text[0] == 'v' {
		c = '\v'
	}
	r.values = append(r.values, c)
	if text[0] != '\n' {
		return text[length:], nil
	}
	rest, err = r.readLine()
	if errors.Is(err, io.EOF) {
		return nil, nil
	}
	return rest, err
}
