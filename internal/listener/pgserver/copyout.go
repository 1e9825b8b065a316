package pgserver

import (
	"encoding/binary"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlrows"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

// copyWriter encodes the rows of COPY TO as text or CSV.
type copyWriter struct {
	sqlsession.CopyFormat
	value []byte // a buffer
}

// BeginCopyOut implements [sqlsession.Client].
func (c *connection) BeginCopyOut(format sqlsession.CopyFormat, schema *arrow.Schema) (sqlsession.RowSink, func()) {
	if format.IsBinary {
		return c.beginBinaryCopyOut(schema.NumFields())
	}
	writer := &copyWriter{CopyFormat: format}
	c.wire.send(&pgproto3.CopyOutResponse{ColumnFormatCodes: make([]uint16, schema.NumFields())})
	if format.HasHeader {
		c.wire.send(&pgproto3.CopyData{Data: writer.header(schema)})
	}
	return c.sinkOf(writer.appendRow), func() { c.wire.send(&pgproto3.CopyDone{}) }
}

func (c *connection) beginBinaryCopyOut(columns int) (sqlsession.RowSink, func()) {
	c.wire.send(&pgproto3.CopyOutResponse{OverallFormat: 1, ColumnFormatCodes: slices.Repeat([]uint16{1}, columns)})
	// Drivers expect the header in the message of the first row.
	header := sqlrows.BinarySignature + "\x00\x00\x00\x00" + "\x00\x00\x00\x00"
	write := func(dst []byte, columns []pgtypes.Encoder, row int) ([]byte, error) {
		start := len(dst) + 1
		dst, err := appendSizedRow(append(dst, 'd'), columns, row)
		if err == nil && header != "" {
			dst = slices.Insert(dst, start+4, []byte(header)...)
			binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
			header = ""
		}
		return dst, err
	}
	return c.sinkOf(write), func() {
		c.wire.send(&pgproto3.CopyData{Data: []byte(header + "\xff\xff")})
		c.wire.send(&pgproto3.CopyDone{})
	}
}

func (c *connection) sinkOf(write rowWriter) sqlsession.RowSink {
	return func(columns []pgtypes.Encoder, from, to int, admit func(bytes int) error) error {
		return c.writeRows(write, columns, from, to, admit)
	}
}

func (f *copyWriter) header(schema *arrow.Schema) (line []byte) {
	for _, field := range schema.Fields() {
		line = append(f.appendValue(line, []byte(field.Name), false), f.Delimiter)
	}
	line[len(line)-1] = '\n'
	return line
}

// appendRow is a [rowWriter] for text and CSV.
func (f *copyWriter) appendRow(dst []byte, columns []pgtypes.Encoder, row int) (_ []byte, err error) {
	start := len(dst) + 1
	dst = append(dst, 'd', 0, 0, 0, 0)
	for i := range columns {
		if columns[i].IsNull(row) {
			dst = append(append(dst, f.Null...), f.Delimiter)
			continue
		}
		if f.value, err = columns[i].Append(f.value[:0], row); err != nil {
			return dst, err
		}
		endsData := len(columns) == 1 && string(f.value) == `\.` // as such a line would
		dst = append(f.appendValue(dst, f.value, f.QuotesAll || endsData), f.Delimiter)
	}
	dst[len(dst)-1] = '\n'
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst, nil
}

func (f *copyWriter) appendValue(dst, value []byte, isQuoted bool) []byte {
	if !f.IsCSV {
		for _, c := range value {
			if c >= '\b' && c <= '\r' {
				dst = append(dst, '\\', "btnvfr"[c-'\b'])
			} else if c == '\\' || c == f.Delimiter {
				dst = append(dst, '\\', c)
			} else {
				dst = append(dst, c)
			}
		}
		return dst
	}
	isSpecial := func(c byte) bool { return c == f.Delimiter || c == f.Quote || c == '\n' || c == '\r' }
	if !isQuoted && !slices.ContainsFunc(value, isSpecial) && string(value) != f.Null {
		return append(dst, value...)
	}
	dst = append(dst, f.Quote)
	for _, c := range value {
		if c == f.Quote || c == f.Escape {
			dst = append(dst, f.Escape)
		}
		dst = append(dst, c)
	}
	return append(dst, f.Quote)
}
