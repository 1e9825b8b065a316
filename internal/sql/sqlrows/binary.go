package sqlrows

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"slices"
)

// BinarySignature begins the data of a COPY in the binary format.
const BinarySignature = "PGCOPY\n\xff\r\n\x00"

// BinaryReader divides the data of a COPY in the binary format into rows.
type BinaryReader struct {
	input   *bufio.Reader
	columns int

	rows   int64
	values []byte
	fields [][]byte // parts of values, or of its earlier arrays
}

// NewBinaryReader returns a reader of rows that have a number of columns.
func NewBinaryReader(input io.Reader, columns int) *BinaryReader {
	return &BinaryReader{input: bufio.NewReaderSize(input, 64<<10), columns: columns, values: []byte{}}
}

// Place names the last row, or the one that failed. The first is 1.
func (r *BinaryReader) Place() (unit string, number int64) { return "row", r.rows }

// Next returns the values of a row, with nil for a null, or [io.EOF] at the end of the input. They are valid until the next call.
func (r *BinaryReader) Next() ([][]byte, error) {
	r.values = emptied(r.values)
	clear(r.fields)
	r.fields = r.fields[:0]
	r.rows++
	if r.rows == 1 {
		if err := r.readHeader(); err != nil {
			return nil, err
		}
	}
	if _, err := r.input.Peek(1); err != nil { // as in PostgreSQL, the data need not end with its marker
		return nil, err
	}
	head, err := r.take(2)
	if err != nil {
		return nil, err
	}
	switch count := int16(binary.BigEndian.Uint16(head)); {
	case count == -1:
		return nil, r.afterEndMarker()
	case int(count) != r.columns:
		return nil, errorf("22P04", "expected %d values, but found %d", r.columns, count)
	}
	for range r.columns {
		field, err := r.readField()
		if err != nil {
			return nil, err
		}
		r.fields = append(r.fields, field)
	}
	return r.fields, nil
}

func (r *BinaryReader) readHeader() error {
	const criticalFlags = 0xffff0000 // which a reader must know; the only one in use announces OIDs
	header, err := r.take(len(BinarySignature) + 8)
	if err != nil {
		return err
	}
	signature, rest := header[:len(BinarySignature)], header[len(BinarySignature):]
	flags, extension := binary.BigEndian.Uint32(rest), binary.BigEndian.Uint32(rest[4:])
	switch {
	case string(signature) != BinarySignature:
		return errorf("22P04", "the data lacks the signature of the format binary; check the option FORMAT")
	case flags&criticalFlags != 0, extension > MaxBytes:
		return errorf("22P04", "the header of the data has unknown flags, or is too long")
	}
	_, err = r.input.Discard(int(extension))
	return cutOff(err)
}

func (r *BinaryReader) afterEndMarker() error {
	if _, err := r.input.Peek(1); err != nil {
		return err
	}
	return errorf("22P04", "more data follows the marker of its end")
}

func (r *BinaryReader) readField() ([]byte, error) {
	head, err := r.take(4)
	if err != nil {
		return nil, err
	}
	size, start := int(int32(binary.BigEndian.Uint32(head))), len(r.values)
	switch {
	case size == -1:
		return nil, nil
	case size < 0:
		return nil, errorf("22P04", "a value has the length %d", size)
	case size > MaxBytes-start:
		return nil, errorf("54000", "the row has more than %d bytes", MaxBytes)
	}
	for size > 0 { // in parts, so that a length alone allocates nothing
		part, err := r.take(min(size, r.input.Size()))
		if err != nil {
			return nil, err
		}
		r.values = append(r.values, part...)
		size -= len(part)
	}
	return slices.Clip(r.values[start:]), nil
}

// take returns the next bytes, which are valid until the next read. They must fit the input's buffer.
func (r *BinaryReader) take(size int) ([]byte, error) {
	data, err := r.input.Peek(size)
	if err != nil {
		return nil, cutOff(err)
	}
	_, err = r.input.Discard(size)
	return data, err
}

func cutOff(err error) error {
	if errors.Is(err, io.EOF) {
		return errorf("22P04", "the data is cut off")
	}
	return err
}
