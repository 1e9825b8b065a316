package pgserver

import (
	"encoding/binary"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
	"github.com/tidemark-io/tidemark/internal/sql/sqlsession"
)

// Notice implements [sqlsession.Client].
func (c *connection) Notice(severity, code, message string) {
	c.wire.send(&pgproto3.NoticeResponse{Severity: severity, SeverityUnlocalized: severity, Code: code, Message: protocolText(message)})
}

func (c *connection) sendError(severity string, e *sqlsession.Error) {
	c.server.o.Failed(e.Code)
	c.wire.send(&pgproto3.ErrorResponse{
		Severity: severity, SeverityUnlocalized: severity, Code: e.Code, Message: protocolText(e.Message), Routine: e.Routine,
	})
}

// Setting implements [sqlsession.Client].
func (c *connection) Setting(name, value string) {
	c.wire.send(&pgproto3.ParameterStatus{Name: name, Value: protocolText(value)})
}

// DescribeParameters implements [sqlsession.Client].
func (c *connection) DescribeParameters(oids []uint32) {
	c.wire.send(&pgproto3.ParameterDescription{ParameterOIDs: oids})
}

// DescribeRows implements [sqlsession.Client].
func (c *connection) DescribeRows(columns []sqlsession.Column) {
	if columns == nil {
		c.wire.send(&pgproto3.NoData{})
		return
	}
	fields := make([]pgproto3.FieldDescription, len(columns))
	for i, column := range columns {
		t := column.Type
		fields[i] = pgproto3.FieldDescription{Name: []byte(protocolText(column.Name)), DataTypeOID: t.OID, DataTypeSize: t.Size, TypeModifier: t.Modifier}
		if column.IsBinary {
			fields[i].Format = pgproto3.BinaryFormat
		}
	}
	c.wire.send(&pgproto3.RowDescription{Fields: fields})
}

// Complete implements [sqlsession.Client].
func (c *connection) Complete(tag string) {
	if tag == "" {
		c.wire.send(&pgproto3.EmptyQueryResponse{})
		return
	}
	c.wire.send(&pgproto3.CommandComplete{CommandTag: []byte(tag)})
}

// Suspend implements [sqlsession.Client].
func (c *connection) Suspend() { c.wire.send(&pgproto3.PortalSuspended{}) }

// EndStatement implements [sqlsession.Client].
func (c *connection) EndStatement() error {
	if len(c.wire.out) < flushBytes {
		return nil
	}
	return c.wire.flush()
}

// Unsent implements [sqlsession.Client].
func (c *connection) Unsent() int { return len(c.wire.out) }

// SendRows implements [sqlsession.Client].
func (c *connection) SendRows(columns []pgtypes.Encoder, from, to int, admit func(bytes int) error) error {
	return c.writeRows(appendDataRow, columns, from, to, admit)
}

func (c *connection) writeRows(write rowWriter, columns []pgtypes.Encoder, from, to int, admit func(bytes int) error) error {
	w := &c.wire
	for row := from; row < to; {
		start := len(w.out)
		for ; row < to && len(w.out) < start+flushBytes; row++ {
			out, err := write(w.out, columns, row)
			if err != nil {
				w.out = w.out[:start]
				return err
			}
			w.out = out
		}
		if err := admit(len(w.out) - start); err != nil {
			w.out = w.out[:start]
			return err
		}
		if len(w.out) >= flushBytes {
			if err := w.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// rowWriter appends the message of one row.
type rowWriter func(dst []byte, columns []pgtypes.Encoder, row int) ([]byte, error)

func appendDataRow(dst []byte, columns []pgtypes.Encoder, row int) ([]byte, error) {
	return appendSizedRow(append(dst, 'D'), columns, row)
}

// appendSizedRow appends the length and the body of a message that has the number of columns, and each value with its length.
func appendSizedRow(dst []byte, columns []pgtypes.Encoder, row int) (_ []byte, err error) {
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(append(dst, 0, 0, 0, 0), uint16(len(columns)))
	for i := range columns {
		if dst, err = columns[i].AppendSized(dst, row); err != nil {
			return dst, err
		}
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst, nil
}

// protocolText replaces what would end a string of the protocol, or make a driver fail to decode it.
func protocolText(text string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", "\uFFFD"), "\uFFFD")
}
