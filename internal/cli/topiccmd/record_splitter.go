package topiccmd

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"golang.org/x/text/transform"

	"github.com/tidemark-io/tidemark/internal/base/textfile"
)

// splitter cuts an input into the pieces that become records. It never waits for input beyond the current piece.
type splitter struct {
	in        io.Reader
	delimiter string
	text      bool // a byte order mark gives the encoding
	maxBytes  int  // of a record
	warn      func(string)
}

// piece is a part of the input, in memory of its own, and the number of the line on which it begins.
type piece struct {
	data []byte
	line int64
}

// jsonGrowth is how many bytes JSON may take for one byte of a record.
const jsonGrowth = len(`\u0000`)

func (s splitter) open() (*bufio.Reader, error) {
	in := bufio.NewReaderSize(s.in, 64<<10)
	first, err := in.Peek(1)
	if err != nil {
		return nil, err
	}
	// Looking further would keep a short first line waiting.
	if !s.text || (first[0] != 0x1f && first[0] < 0xef) {
		return in, nil
	}
	if magic, _ := in.Peek(3); string(magic) == "\x1f\x8b\x08" {
		return nil, errors.New("the input is compressed with gzip; pipe it through zcat")
	}
	return bufio.NewReader(textfile.NewReader(in, transform.Nop)), nil
}

// pieces yields what lies between delimiters; the last piece may lack its own. A line may end in CR LF.
func (s splitter) pieces(yield func(piece, error) bool) {
	in, err := s.open()
	line := int64(1)
	for ; err == nil; line++ {
		var data []byte
		if data, err = s.read(in); err != nil && (err != io.EOF || len(data) == 0) {
			break
		}
		if s.delimiter == "\n" {
			data = bytes.TrimSuffix(data, []byte("\r"))
		}
		if s.text && line == 1 && err == io.EOF && bytes.ContainsRune(data, '\r') {
			s.warn(`the input has carriage returns but no line feed, so it is one record; -D '\r' splits it`)
		}
		if !yield(piece{data, line}, nil) {
			return
		}
	}
	if err != io.EOF {
		yield(piece{line: line}, err)
	}
}

// read returns what precedes the next delimiter, with io.EOF if the input ended instead.
func (s splitter) read(in *bufio.Reader) ([]byte, error) {
	for data := []byte{}; len(data) <= jsonGrowth*s.maxBytes; {
		part, err := in.ReadSlice(s.delimiter[len(s.delimiter)-1])
		data = append(data, part...)
		if err != nil && err != bufio.ErrBufferFull {
			return data, err
		}
		if before, ok := bytes.CutSuffix(data, []byte(s.delimiter)); ok {
			return before, nil
		}
	}
	return nil, errTooLarge(s.maxBytes)
}

// jsonValues yields JSON values on any number of lines each, or the elements of arrays of them.
func (s splitter) jsonValues(yield func(piece, error) bool) {
	in, err := s.open()
	lines := &lineCounter{in: in, maxBytes: s.maxBytes, line: 1}
	values := json.NewDecoder(lines)
	inArray := false
	for err == nil {
		if more := values.More(); !more || (!inArray && lines.skipTo(values.InputOffset()) == '[') {
			if _, err = values.Token(); err == nil {
				inArray = more
			}
			continue
		}
		start := values.InputOffset()
		var value json.RawMessage
		if err = values.Decode(&value); err == nil {
			lines.skipTo(start)
			if !yield(piece{value, lines.line}, nil) {
				return
			}
		}
	}
	lines.skipTo(values.InputOffset())
	if _, syntax := errors.AsType[*json.SyntaxError](err); syntax {
		err = fmt.Errorf("%w: %v", errNoObject, err)
	} else if err == io.ErrUnexpectedEOF || (err == io.EOF && inArray) {
		err = fmt.Errorf("%w: it is cut off", errNoObject)
	}
	if err != io.EOF {
		yield(piece{line: lines.line}, err)
	}
}

// lineCounter knows the line of a decoder that reads ahead, and bounds how far it does.
type lineCounter struct {
	in           io.Reader
	maxBytes     int
	ahead        []byte // read from offset on
	offset, line int64
	err          error // sticks, since a decoder's More drops it
}

// Read implements [io.Reader].
func (l *lineCounter) Read(p []byte) (n int, _ error) {
	if len(l.ahead) > 2*jsonGrowth*l.maxBytes {
		l.err = errTooLarge(l.maxBytes)
	}
	if l.err == nil {
		n, l.err = l.in.Read(p)
		l.ahead = append(l.ahead, p[:n]...)
	}
	return n, l.err
}

// skipTo moves to the first value at or after an offset and returns its first byte, or 0 if that was not read yet.
func (l *lineCounter) skipTo(offset int64) byte {
	rest := bytes.TrimLeft(l.ahead[max(offset-l.offset, 0):], ", \t\r\n")
	passed := l.ahead[:len(l.ahead)-len(rest)]
	l.line += int64(bytes.Count(passed, []byte("\n")))
	l.ahead, l.offset = rest, l.offset+int64(len(passed))
	if len(rest) == 0 {
		return 0
	}
	return rest[0]
}
