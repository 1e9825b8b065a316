// Package rowcodec encodes Arrow rows one at a time, as the keys and values of primary-key tables. Both encodings are
// stored, and the key encoding also decides a row's bucket, so neither may change.
//
// A key is its columns in a row, and sorts as they do:
//
//	integers, decimals, times   big-endian, the sign bit flipped
//	strings, binaries           the bytes with 00 written as 00 FF, then 00 01
//
// A row is one cell per column:
//
//	cell    uvarint 0 for null, or uvarint length+1 and the value
//	value   fixed width, strings, binaries   as in Arrow's data buffer
//	        boolean                          one byte
//	        list, map, struct                one cell per item or field
//	        union                            the child's index in one byte, then a cell
package rowcodec

import (
	"encoding/binary"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// AppendCell appends a value, nil for null, to a row.
func AppendCell(row, value []byte) []byte {
	if value == nil {
		return append(row, 0)
	}
	return append(binary.AppendUvarint(row, uint64(len(value))+1), value...)
}

// NextCell returns the first value of a row that [AppendCell] wrote, nil for null, and the remaining cells.
func NextCell(row []byte) (value, rest []byte) {
	length, n := uint64(row[0]), 1
	if length >= 0x80 {
		length, n = binary.Uvarint(row)
	}
	if length == 0 {
		return nil, row[n:]
	}
	end := n + int(length) - 1
	return row[n:end], row[end:]
}

// skipCells returns a row without its first n cells.
func skipCells(row []byte, n int) []byte {
	at := 0
	for range n {
		if first := row[at]; first < 0x80 { // the length plus one is the size of the whole cell
			at += max(int(first), 1)
			continue
		}
		length, size := binary.Uvarint(row[at:])
		at += size + int(length) - 1
	}
	return row[at:]
}

// Values returns a function that encodes the values of a plain array, nil for null. A result is valid until the next call.
func Values(column arrow.Array) func(int) []byte {
	if column.NullN() == column.Len() {
		return func(int) []byte { return nil }
	}
	value := validValues(column)
	if column.NullN() == 0 {
		return value
	}
	return func(i int) []byte {
		if column.IsNull(i) {
			return nil
		}
		return value(i)
	}
}

func validValues(column arrow.Array) func(int) []byte {
	scratch := []byte{}
	switch a := column.(type) {
	case *array.Boolean:
		no, yes := []byte{0}, []byte{1}
		return func(i int) []byte {
			if a.Value(i) {
				return yes
			}
			return no
		}
	case array.BinaryLike:
		if data := a.Data().Buffers()[2]; data != nil && data.Len() > 0 {
			scratch = data.Bytes()
		}
		return func(i int) []byte { return scratch[a.ValueOffset64(i):][:a.ValueLen(i)] }
	case array.ListLike:
		item := Values(a.ListValues())
		return func(i int) []byte {
			scratch = scratch[:0]
			for at, end := a.ValueOffsets(i); at < end; at++ {
				scratch = AppendCell(scratch, item(int(at)))
			}
			return scratch
		}
	case *array.Struct:
		fields := fieldValues(a.NumField(), a.Field)
		return func(i int) []byte {
			scratch = scratch[:0]
			for _, field := range fields {
				scratch = AppendCell(scratch, field(i))
			}
			return scratch
		}
	case *array.SparseUnion:
		fields := fieldValues(a.NumFields(), a.Field)
		return func(i int) []byte {
			child := a.ChildID(i)
			scratch = AppendCell(append(scratch[:0], byte(child)), fields[child](i))
			return scratch
		}
	}
	width := byteWidth(column.DataType())
	data := column.Data().Buffers()[1].Bytes()[column.Data().Offset()*width:]
	return func(i int) []byte { return data[i*width:][:width] }
}

func fieldValues(n int, field func(int) arrow.Array) []func(int) []byte {
	values := make([]func(int) []byte, n)
	for i := range values {
		values[i] = Values(field(i))
	}
	return values
}

// byteWidth is 0 for booleans and for types without a fixed width.
func byteWidth(t arrow.DataType) int {
	if fixed, ok := t.(arrow.FixedWidthDataType); ok {
		return fixed.BitWidth() / 8
	}
	return 0
}
