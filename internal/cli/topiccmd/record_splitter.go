package topiccmd

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/text/transform"

	"github.com/tidemark-io/tidemark/internal/base/textfile"
	"github.com/tidemark-io/tidemark/internal/format/jsonscan"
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
	values := &jsonReader{in: in, maxBytes: s.maxBytes, line: 1}
	for err == nil {
		var p piece
		if p, err = values.next(); err == nil && !yield(p, nil) {
			return
		}
	}
	if err != io.EOF {
		yield(piece{line: values.line}, err)
	}
}

// jsonReader reads values, and those within the arrays among them.
type jsonReader struct {
	in       io.Reader
	maxBytes int
	ahead    []byte // what was read and not used yet; the pieces keep the memory before it
	line     int64  // on which that begins
	err      error  // of the last read
	// last is the latest token of the array that is open: '[', ',' or afterElement. It is 0 outside of one.
	last byte
}

const afterElement = 'e'

var errCutOff = fmt.Errorf("%w: it is cut off", errNoObject)

// next returns io.EOF after the last value.
func (r *jsonReader) next() (piece, error) {
	for {
		r.take(len(r.ahead) - len(jsonscan.SkipSpace(r.ahead)))
		if len(r.ahead) == 0 {
			if err := r.fill(r.last != 0); err != nil {
				return piece{}, err
			}
			continue
		}
		switch first := r.ahead[0]; {
		case first == '[' && r.last == 0, first == ',' && r.last == afterElement:
			r.last = first
		case first == ']' && (r.last == '[' || r.last == afterElement):
			r.last = 0
		case r.last == afterElement:
			return piece{}, fmt.Errorf("%w: expected a comma after an element of the array", errNoObject)
		default:
			return r.value()
		}
		r.take(1)
	}
}

func (r *jsonReader) value() (piece, error) {
	checker := jsonscan.Checker{MaxDepth: maxJSONDepth}
	end, invalid := checker.Check(jsonscan.View(r.ahead))
	for errors.Is(invalid, jsonscan.ErrIncomplete) {
		if err := r.fill(true); err != nil {
			return piece{}, err
		}
		end, invalid = checker.Check(jsonscan.View(r.ahead))
	}
	if invalid != nil { // the library says what is wrong
		return piece{}, fmt.Errorf("%w: %v", errNoObject, json.Unmarshal(r.ahead[:end+1], new(json.RawMessage)))
	}
	if r.last != 0 {
		r.last = afterElement
	}
	p := piece{data: r.ahead[:end:end], line: r.line}
	r.take(end)
	return p, nil
}

func (r *jsonReader) take(n int) {
	r.line += int64(bytes.Count(r.ahead[:n], []byte("\n")))
	r.ahead = r.ahead[n:]
}

// fill reads once. isNeeded means that the input must not end here.
func (r *jsonReader) fill(isNeeded bool) error {
	const leastBytes, stepBytes = 4 << 10, 64 << 10
	switch {
	case r.err == io.EOF && isNeeded:
		return errCutOff
	case r.err != nil:
		return r.err
	case len(r.ahead) > 2*jsonGrowth*r.maxBytes:
		return errTooLarge(r.maxBytes)
	case cap(r.ahead)-len(r.ahead) < leastBytes:
		r.ahead = slices.Grow(r.ahead, stepBytes)
	}
	var n int
	n, r.err = r.in.Read(r.ahead[len(r.ahead):cap(r.ahead)])
	r.ahead = r.ahead[:len(r.ahead)+n]
	return nil
}
