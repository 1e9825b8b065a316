package pgsource

import (
	"encoding/binary"
	"errors"

	"github.com/jackc/pglogrepl"
)

// markerPrefix is the prefix of the logical messages of all captures.
const markerPrefix = "tidemark"

var errMalformed = errors.New("malformed message from pgoutput")

// Value is one column of a row in the stream.
type Value struct {
	// Text is nil for null.
	Text []byte
	// IsUnchanged marks a large value that an update has not touched, and that PostgreSQL does not send.
	IsUnchanged bool
}

// RowChange is an insert, an update or a delete. Its values alias the message.
type RowChange struct {
	Relation uint32
	// Old has at least the key. It is empty for an insert, and may be for an update that keeps the key. New is empty for a delete.
	Old, New []Value
}

// IsRowChange reports whether a message, which is not empty, is one for [RowChange.Decode].
func IsRowChange(message []byte) bool {
	switch pglogrepl.MessageType(message[0]) {
	case pglogrepl.MessageTypeInsert, pglogrepl.MessageTypeUpdate, pglogrepl.MessageTypeDelete:
		return true
	}
	return false
}

// Decode reuses the change's memory. pglogrepl's decoder allocates twice for each value, and before it checks a length.
func (c *RowChange) Decode(message []byte) (err error) {
	if len(message) < 6 {
		return errMalformed
	}
	c.Relation = binary.BigEndian.Uint32(message[1:])
	c.Old = c.Old[:0]
	c.New = c.New[:0]
	rest := message[5:]
	if rest[0] == 'K' || rest[0] == 'O' {
		c.Old, rest, err = appendTuple(c.Old, rest[1:])
	}
	if err == nil && len(rest) > 0 && rest[0] == 'N' {
		c.New, rest, err = appendTuple(c.New, rest[1:])
	}
	if err == nil && len(rest) > 0 {
		return errMalformed
	}
	return err
}

func appendTuple(values []Value, data []byte) (_ []Value, rest []byte, err error) {
	if len(data) < 2 {
		return nil, nil, errMalformed
	}
	rest = data[2:]
	for range binary.BigEndian.Uint16(data) {
		switch {
		case len(rest) > 0 && (rest[0] == pglogrepl.TupleDataTypeNull || rest[0] == pglogrepl.TupleDataTypeToast):
			values = append(values, Value{IsUnchanged: rest[0] == pglogrepl.TupleDataTypeToast})
			rest = rest[1:]
		case len(rest) >= 5 && rest[0] == pglogrepl.TupleDataTypeText && int64(binary.BigEndian.Uint32(rest[1:])) <= int64(len(rest)-5):
			end := 5 + int(binary.BigEndian.Uint32(rest[1:]))
			values = append(values, Value{Text: rest[5:end]})
			rest = rest[end:]
		default:
			return nil, nil, errMalformed
		}
	}
	return values, rest, nil
}

// Marker returns the content of a message that [Conn.Emit] has made, and "" for any other.
func Marker(m *pglogrepl.LogicalDecodingMessage) string {
	if m.Prefix != markerPrefix {
		return ""
	}
	return string(m.Content)
}
