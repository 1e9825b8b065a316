package pgtypes

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/jackc/pgx/v5/pgtype"
	half "github.com/x448/float16"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// Format says how values are written.
type Format struct {
	Binary bool
	// Zone is that in which instants are written as text.
	Zone *time.Location
}

// appender appends the value of a row that is not null.
type appender func(dst []byte, row int) ([]byte, error)

// Encoder writes the values of one array in the type that [Of] gives. Its errors are of type [*Error].
type Encoder struct {
	column   arrow.Array
	hasNulls bool
	value    appender
}

// NewEncoder returns the encoder of a column that has the field's type.
func NewEncoder(field arrow.Field, column arrow.Array, f Format) Encoder {
	element, isList := elementOf(field)
	if !isList {
		return newScalarEncoder(field, column, f)
	}
	list := column.(array.ListLike)
	elements := newScalarEncoder(element, list.ListValues(), f)
	e := Encoder{column: column, hasNulls: column.NullN() > 0, value: textArray(list, elements)}
	switch isVector := vectorOID(field) != 0; {
	case f.Binary && isVector:
		e.value = binaryArray(list, elements, scalarOID(element), 0)
	case f.Binary:
		e.value = binaryArray(list, elements, scalarOID(element), 1)
	case isVector:
		e.value = textVector(list, elements)
	}
	return e
}

func newScalarEncoder(field arrow.Field, column arrow.Array, f Format) Encoder {
	hasNulls := column.NullN() > 0 || arrow.IsUnion(field.Type.ID())
	return Encoder{column: column, hasNulls: hasNulls, value: scalar(scalarOID(field), column, f)}
}

// IsNull reports whether a row has no value.
func (e *Encoder) IsNull(row int) bool { return e.hasNulls && arrowtext.IsNull(e.column, row) }

// Append appends the value of a row that is not null.
func (e *Encoder) Append(dst []byte, row int) ([]byte, error) { return e.value(dst, row) }

// AppendSized appends the length of a value and the value, or -1 for a null.
func (e *Encoder) AppendSized(dst []byte, row int) ([]byte, error) {
	dst = append(dst, 0xff, 0xff, 0xff, 0xff)
	if e.IsNull(row) {
		return dst, nil
	}
	start := len(dst)
	dst, err := e.value(dst, row)
	binary.BigEndian.PutUint32(dst[start-4:], uint32(len(dst)-start))
	return dst, err
}

func scalar(oid uint32, column arrow.Array, f Format) appender {
	switch oid {
	case pgtype.BoolOID:
		return boolean(column.(*array.Boolean), f)
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.OIDOID, pgtype.XIDOID:
		return integer(oid, integers(column), f)
	case pgtype.Float4OID, pgtype.Float8OID:
		return float(column, f)
	case pgtype.NumericOID:
		return numeric(column, f)
	case pgtype.ByteaOID:
		return bytea(column.(interface{ Value(int) []byte }).Value, f)
	case pgtype.UUIDOID:
		return uuid(column, f)
	case pgtype.DateOID:
		return date(column, f)
	case pgtype.TimeOID:
		return timeOfDay(column, f)
	case pgtype.TimestampOID, pgtype.TimestamptzOID:
		return timestamp(column.(*array.Timestamp), f)
	case pgtype.IntervalOID:
		return interval(column, f)
	}
	if texts, ok := column.(interface{ Value(int) string }); ok {
		if f.Binary && (oid == regprocOID || oid == pgtype.InetOID) {
			return binaryOfCatalog(oid, texts.Value)
		}
		return text(texts.Value)
	}
	if oid == pgtype.JSONOID {
		return func(dst []byte, row int) ([]byte, error) { return arrowtext.AppendJSON(dst, column, row), nil }
	}
	return func(dst []byte, row int) ([]byte, error) { return arrowtext.AppendText(dst, column, row), nil }
}

// text refuses a zero byte, at which libpq would end the value.
func text(value func(int) string) appender {
	return func(dst []byte, row int) ([]byte, error) {
		s := value(row)
		if strings.IndexByte(s, 0) >= 0 {
			return dst, errorf("22021", "PostgreSQL's text cannot hold a zero byte; select encode(column), which is bytea")
		}
		return append(dst, s...), nil
	}
}

func boolean(column *array.Boolean, f Format) appender {
	no, yes := byte('f'), byte('t')
	if f.Binary {
		no, yes = 0, 1
	}
	return func(dst []byte, row int) ([]byte, error) {
		if column.Value(row) {
			return append(dst, yes), nil
		}
		return append(dst, no), nil
	}
}

func widened[T ~int8 | ~int16 | ~int32 | ~int64 | ~uint8 | ~uint16 | ~uint32](values []T) func(int) int64 {
	return func(row int) int64 { return int64(values[row]) }
}

// integers reads an array of integers other than uint64, or of dates or times of day.
func integers(column arrow.Array) func(row int) int64 {
	switch a := column.(type) {
	case *array.Int8:
		return widened(a.Values())
	case *array.Int16:
		return widened(a.Values())
	case *array.Int32:
		return widened(a.Values())
	case *array.Uint8:
		return widened(a.Values())
	case *array.Uint16:
		return widened(a.Values())
	case *array.Uint32:
		return widened(a.Values())
	case *array.Date32:
		return widened(a.Values())
	case *array.Date64:
		return widened(a.Values())
	case *array.Time32:
		return widened(a.Values())
	case *array.Time64:
		return widened(a.Values())
	}
	return column.(*array.Int64).Value
}

func integer(oid uint32, value func(int) int64, f Format) appender {
	switch {
	case !f.Binary:
		return func(dst []byte, row int) ([]byte, error) { return strconv.AppendInt(dst, value(row), 10), nil }
	case oid == pgtype.Int2OID:
		return func(dst []byte, row int) ([]byte, error) {
			return binary.BigEndian.AppendUint16(dst, uint16(value(row))), nil
		}
	case oid == pgtype.Int8OID:
		return func(dst []byte, row int) ([]byte, error) {
			return binary.BigEndian.AppendUint64(dst, uint64(value(row))), nil
		}
	}
	return func(dst []byte, row int) ([]byte, error) {
		return binary.BigEndian.AppendUint32(dst, uint32(value(row))), nil
	}
}

func float(column arrow.Array, f Format) appender {
	var single func(row int) float32
	switch a := column.(type) {
	case *array.Float64:
		return func(dst []byte, row int) ([]byte, error) {
			if f.Binary {
				return binary.BigEndian.AppendUint64(dst, math.Float64bits(a.Value(row))), nil
			}
			return appendFloat(dst, a.Value(row), 64, 1e15), nil
		}
	case *array.Float32:
		single = a.Value
	case *array.Float16:
		single = func(row int) float32 { return half.Frombits(a.Value(row).Uint16()).Float32() } // arrow-go misreads subnormals
	}
	return func(dst []byte, row int) ([]byte, error) {
		if f.Binary {
			return binary.BigEndian.AppendUint32(dst, math.Float32bits(single(row))), nil
		}
		return appendFloat(dst, float64(single(row)), 32, 1e6), nil
	}
}

// appendFloat writes the shortest text that reads back as the value, with an exponent from large on.
func appendFloat(dst []byte, value float64, bits int, large float64) []byte {
	switch size := math.Abs(value); {
	case math.IsInf(value, 1):
		return append(dst, "Infinity"...)
	case math.IsInf(value, -1):
		return append(dst, "-Infinity"...)
	case size >= large || (size != 0 && size < 1e-4):
		return strconv.AppendFloat(dst, value, 'e', -1, bits)
	case size >= 1 && size == math.Trunc(size):
		return strconv.AppendInt(dst, int64(value), 10)
	}
	return strconv.AppendFloat(dst, value, 'f', -1, bits)
}

func bytea(value func(int) []byte, f Format) appender {
	return func(dst []byte, row int) ([]byte, error) {
		if f.Binary {
			return append(dst, value(row)...), nil
		}
		return hex.AppendEncode(append(dst, `\x`...), value(row)), nil
	}
}

func uuid(column arrow.Array, f Format) appender {
	if fixed, ok := column.(*array.FixedSizeBinary); ok {
		if f.Binary {
			return bytea(fixed.Value, f)
		}
		return func(dst []byte, row int) ([]byte, error) {
			return append(dst, pgtype.UUID{Bytes: [16]byte(fixed.Value(row)), Valid: true}.String()...), nil
		}
	}
	value := column.(interface{ Value(int) string }).Value
	if !f.Binary {
		return text(value)
	}
	return func(dst []byte, row int) ([]byte, error) {
		id, ok := parseUUID(value(row))
		if !ok {
			return dst, errorf("22P02", "%.50q is not a uuid", value(row))
		}
		return append(dst, id...), nil
	}
}

func parseUUID(text string) ([]byte, bool) {
	id, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	return id, err == nil && len(id) == 16
}

func textArray(list array.ListLike, elements Encoder) appender {
	var element []byte
	return func(dst []byte, row int) (_ []byte, err error) {
		start, end := list.ValueOffsets(row)
		dst = append(dst, '{')
		for i := int(start); i < int(end); i++ {
			if i > int(start) {
				dst = append(dst, ',')
			}
			if elements.IsNull(i) {
				dst = append(dst, "NULL"...)
				continue
			}
			if element, err = elements.Append(element[:0], i); err != nil {
				return dst, err
			}
			dst = appendElement(dst, element)
		}
		return append(dst, '}'), nil
	}
}

func appendElement(dst, element []byte) []byte {
	if len(element) > 0 && !bytes.ContainsAny(element, "{},\"\\ \t\n\r\v\f") && !bytes.EqualFold(element, []byte("NULL")) {
		return append(dst, element...)
	}
	dst = append(dst, '"')
	for _, c := range element {
		if c == '"' || c == '\\' {
			dst = append(dst, '\\')
		}
		dst = append(dst, c)
	}
	return append(dst, '"')
}

func binaryArray(list array.ListLike, elements Encoder, oid, firstIndex uint32) appender {
	return func(dst []byte, row int) (_ []byte, err error) {
		start, end := list.ValueOffsets(row)
		header := len(dst)
		dst = binary.BigEndian.AppendUint32(dst, uint32(min(end-start, 1))) // dimensions
		dst = binary.BigEndian.AppendUint32(dst, 0)                         // whether it has nulls
		dst = binary.BigEndian.AppendUint32(dst, oid)
		if end > start {
			dst = binary.BigEndian.AppendUint32(dst, uint32(end-start))
			dst = binary.BigEndian.AppendUint32(dst, firstIndex)
		}
		for i := int(start); i < int(end) && err == nil; i++ {
			if elements.IsNull(i) {
				dst[header+7] = 1
			}
			dst, err = elements.AppendSized(dst, i)
		}
		return dst, err
	}
}
