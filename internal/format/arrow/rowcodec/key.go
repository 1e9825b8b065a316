package rowcodec

import (
	"bytes"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

func isBytes(id arrow.Type) bool { return arrow.IsBaseBinary(id) || id == arrow.FIXED_SIZE_BINARY }

// isSigned reports whether values are little-endian two's complement integers.
func isSigned(id arrow.Type) bool {
	switch id {
	case arrow.DATE32, arrow.DATE64, arrow.TIME32, arrow.TIME64, arrow.TIMESTAMP, arrow.DURATION:
		return true
	}
	return arrow.IsSignedInteger(id) || arrow.IsDecimal(id)
}

// IsKeyType reports whether a column can be part of a key.
func IsKeyType(t arrow.DataType) bool {
	id := t.ID()
	return isBytes(id) || isSigned(id) || arrow.IsUnsignedInteger(id) || id == arrow.BOOL
}

// Keys encodes the keys of a record batch.
type Keys []keyColumn

type keyColumn struct {
	value         func(int) []byte
	bytes, signed bool
}

// NewKeys returns the encoder for the named columns, which exist and have key types.
func NewKeys(rows arrow.RecordBatch, names []string) Keys {
	keys := make(Keys, len(names))
	for i, name := range names {
		column := rows.Column(rows.Schema().FieldIndices(name)[0])
		id := column.DataType().ID()
		keys[i] = keyColumn{Values(column), isBytes(id), isSigned(id)}
	}
	return keys
}

// Append appends the key of a row. A null adds nothing.
func (k Keys) Append(key []byte, row int) []byte {
	for _, c := range k {
		if value := c.value(row); value != nil {
			key = c.append(key, value)
		}
	}
	return key
}

// AppendKeyValue appends one column of a key. The value is as in Arrow's data buffer, or one byte for a boolean.
func AppendKeyValue(key []byte, t arrow.DataType, value []byte) []byte {
	return keyColumn{bytes: isBytes(t.ID()), signed: isSigned(t.ID())}.append(key, value)
}

// NextKeyValue undoes [AppendKeyValue] for the first column of a valid key. The value is a copy, and never nil.
func NextKeyValue(key []byte, t arrow.DataType) (value, rest []byte) {
	if isBytes(t.ID()) {
		end := bytes.Index(key, []byte{0, 1})
		return append([]byte{}, bytes.ReplaceAll(key[:end], []byte{0, 0xFF}, []byte{0})...), key[end+2:]
	}
	value = bytes.Clone(key[:max(byteWidth(t), 1)])
	if isSigned(t.ID()) {
		value[0] ^= 0x80
	}
	slices.Reverse(value)
	return value, key[len(value):]
}

func (c keyColumn) append(key, value []byte) []byte {
	if c.bytes {
		for _, b := range value {
			key = append(key, b)
			if b == 0 {
				key = append(key, 0xFF)
			}
		}
		return append(key, 0, 1)
	}
	start := len(key)
	key = append(key, value...)
	slices.Reverse(key[start:])
	if c.signed {
		key[start] ^= 0x80
	}
	return key
}
