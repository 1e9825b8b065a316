package sqlrows

import (
	"bytes"
	"encoding/binary"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
	"github.com/tidemark-io/tidemark/internal/format/postgres/pgtypes"
)

// The binary format counts from 2000-01-01.
const (
	epochDays   = 10957
	epochMicros = epochDays * int64(24*time.Hour/time.Microsecond)
)

// newBinaryParser is [NewParser] for values in the binary format of the column's type in PostgreSQL. Those of the most common types
// are nearly cells already, and the others are converted by way of their text.
func newBinaryParser(column arrow.Field, zone *time.Location) Parser {
	oid := pgtypes.Of(column).OID
	switch column.Type.ID() {
	case arrow.INT16, arrow.INT32, arrow.INT64, arrow.FLOAT32, arrow.FLOAT64:
		return fixedBinaryParser(column, func(bits int64) (int64, bool) { return bits, true })
	case arrow.BOOL:
		return fixedBinaryParser(column, func(bits int64) (int64, bool) { return min(bits&0xff, 1), true })
	case arrow.DATE32:
		return fixedBinaryParser(column, sinceEpoch(math.MaxInt32, epochDays, 1))
	case arrow.TIMESTAMP:
		if unit := column.Type.(*arrow.TimestampType).Unit.Multiplier(); unit >= time.Microsecond {
			return fixedBinaryParser(column, sinceEpoch(math.MaxInt64, epochMicros, int64(unit/time.Microsecond)))
		}
	case arrow.BINARY, arrow.LARGE_BINARY, arrow.FIXED_SIZE_BINARY:
		fixed, isFixed := column.Type.(*arrow.FixedSizeBinaryType)
		return func(row, data []byte) ([]byte, error) {
			if isFixed && len(data) != fixed.ByteWidth {
				return nil, wrongSize(column, data)
			}
			return rowcodec.AppendCell(row, data), nil
		}
	}
	parse := NewParser(column, zone)
	return func(row, data []byte) ([]byte, error) {
		text, err := textOfBinary(oid, data)
		if err != nil {
			return nil, errorf("22P03", "the value for column %q is wrong: %v", column.Name, err)
		}
		if row, err = parse(row, text); err != nil {
			return nil, Misfit(column, text)
		}
		return row, nil
	}
}

// fixedBinaryParser is for a type that is a number of the same width in both formats.
func fixedBinaryParser(column arrow.Field, convert func(int64) (_ int64, fits bool)) Parser {
	size := max(column.Type.(arrow.FixedWidthDataType).BitWidth()/8, 1)
	return func(row, data []byte) ([]byte, error) {
		if len(data) != size {
			return nil, wrongSize(column, data)
		}
		var padded [8]byte
		copy(padded[:], data)
		value, fits := convert(int64(binary.BigEndian.Uint64(padded[:])) >> (64 - 8*size))
		if !fits {
			return nil, errorf("22008", "the value is too late or too precise for column %q, %s", column.Name, describe(column))
		}
		return appendBits(row, uint64(value), 8*size), nil
	}
}

// sinceEpoch converts a count of days or microseconds since 2000 to one of units since 1970. PostgreSQL has infinity as the largest and
// the smallest number, and a table as the largest and its negation. As in text, a coarser unit takes none.
func sinceEpoch(largest, epoch, perUnit int64) func(int64) (int64, bool) {
	return func(count int64) (int64, bool) {
		switch count {
		case largest:
			return largest, perUnit == 1
		case -largest - 1:
			return -largest, perUnit == 1
		}
		return (count + epoch) / perUnit, count < largest-epoch && count%perUnit == 0
	}
}

func wrongSize(column arrow.Field, data []byte) error {
	return errorf("22P03", "a value of %d bytes does not fit column %q, %s; in the format binary, the types must be the same",
		len(data), column.Name, describe(column))
}

func textOfBinary(oid uint32, data []byte) ([]byte, error) {
	switch oid {
	case pgtype.TextOID:
		return data, checkEncoding(data)
	case pgtype.JSONOID: // the client may have declared the column as jsonb, whose values begin with a version
		return bytes.TrimPrefix(data, []byte{1}), checkEncoding(data)
	}
	var err error
	if pgtypes.ArrayOf(oid) == oid {
		if oid, err = typeOfArray(data); err != nil {
			return nil, err
		}
	}
	value, err := pgtypes.Decode(oid, data, true)
	return []byte(value.Text), err
}

// typeOfArray returns the type that an array names itself, so that its elements are never read as those of another.
func typeOfArray(data []byte) (uint32, error) {
	const elementTypeAt, firstIndexAt = 8, 16
	if len(data) < elementTypeAt+4 {
		return 0, errorf("22P03", "it is no array")
	}
	element := binary.BigEndian.Uint32(data[elementTypeAt:])
	oid := pgtypes.ArrayOf(element)
	switch {
	case oid == pgtype.TextArrayOID && element != pgtype.TextOID:
		return 0, errorf("22P03", "its elements have the unknown type %d", element)
	case len(data) >= firstIndexAt+4 && binary.BigEndian.Uint32(data[firstIndexAt:]) != 1:
		return 0, errorf("22P03", "an array must begin at the index 1")
	}
	return oid, nil
}
