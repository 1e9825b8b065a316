package pgtypes

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
)

// Value is the value of a parameter.
type Value struct {
	// OID is 0 if the type follows from the value's place in the statement.
	OID uint32
	// Text is the value in the text format.
	Text   string
	IsNull bool
	// IsInferred is set if the client has left the type to the server.
	IsInferred bool
}

// Decode reads a parameter, whose data is nil for a null. It does not retain data. Its errors are of type [*Error].
func Decode(oid uint32, data []byte, isBinary bool) (Value, error) {
	v := Value{OID: oid, IsNull: data == nil}
	b, isArray, found := baseOf(oid)
	var err error
	switch {
	case v.IsNull:
	case !found && oid != 0:
		return v, errorf("0A000", "parameters of the type with OID %d are not supported; send text", oid)
	case !isBinary:
		v.Text = string(data)
	case isArray:
		v.Text, err = arrayFromBinary(b, data)
	default:
		v.Text, err = fromBinary(b, data)
	}
	if err != nil {
		return v, errorf("22P03", "incorrect binary data for the type %s: %.200v", b.SQL, err)
	}
	if !utf8.ValidString(v.Text) || strings.IndexByte(v.Text, 0) >= 0 {
		return v, errorf("22021", "a parameter is not UTF-8, or has a zero byte")
	}
	return v, nil
}

// maxNumericBytes is far more than the 38 digits that DuckDB has. Converting a longer number takes quadratic time.
const maxNumericBytes = 256

func fromBinary(b Base, data []byte) (string, error) {
	if b.DuckDB == "" || b.OID == pgtype.JSONOID {
		return string(data), nil
	}
	if (b.Size > 0 && len(data) != int(b.Size)) || (b.OID == pgtype.NumericOID && len(data) > maxNumericBytes) {
		return "", fmt.Errorf("it has %d bytes", len(data))
	}
	switch b.OID {
	case pgtype.NumericOID:
		if err := checkNumeric(data); err != nil {
			return "", err
		}
	case pgtype.Int2OID:
		return strconv.Itoa(int(int16(binary.BigEndian.Uint16(data)))), nil
	case pgtype.Int4OID:
		return strconv.Itoa(int(int32(binary.BigEndian.Uint32(data)))), nil
	case pgtype.Int8OID:
		return strconv.FormatInt(int64(binary.BigEndian.Uint64(data)), 10), nil
	case pgtype.ByteaOID:
		return `\x` + hex.EncodeToString(data), nil
	case pgtype.JSONBOID:
		return strings.TrimPrefix(string(data), "\x01"), nil // the version of the format
	case pgtype.IntervalOID:
		micros, days, months := binary.BigEndian.Uint64(data), binary.BigEndian.Uint32(data[8:]), binary.BigEndian.Uint32(data[12:])
		return fmt.Sprintf("%d months %d days %d microseconds", int32(months), int32(days), int64(micros)), nil
	}
	types := pgtype.NewMap()
	t, _ := types.TypeForOID(b.OID) // all are built in
	value, err := t.Codec.DecodeValue(types, b.OID, pgtype.BinaryFormatCode, data)
	if err != nil {
		return "", err
	}
	if infinity, ok := value.(pgtype.InfinityModifier); ok {
		return infinity.String(), nil
	}
	encoded, err := types.Encode(b.OID, pgtype.TextFormatCode, value, nil)
	return string(encoded), err
}

// checkNumeric refuses what the library would misread, or would take a second to expand: an exponent far beyond those of floats.
func checkNumeric(data []byte) error {
	const headerBytes, maxWeight, base = 8, 256, 10_000
	if len(data) < headerBytes {
		return fmt.Errorf("it has %d bytes", len(data))
	}
	field := func(at int) int { return int(binary.BigEndian.Uint16(data[2*at:])) }
	digits, weight, sign, scale := field(0), int(int16(field(1))), field(2), field(3)
	if len(data) != headerBytes+2*digits || !slices.Contains([]int{0, 0x4000, 0xc000, 0xd000, 0xf000}, sign) {
		return errNumeric
	}
	if digits > 0 && (weight > maxWeight || weight < -maxWeight || scale > 4*maxWeight) {
		return errors.New("it is too large, or has too many decimals")
	}
	for i := range digits {
		if field(headerBytes/2+i) >= base {
			return errNumeric
		}
	}
	return nil
}

var errNumeric = errors.New("its length, its sign or a digit is invalid")

// arrayFromBinary reads an array of one dimension. Unlike the library, it allocates nothing for elements that are only announced.
func arrayFromBinary(b Base, data []byte) (string, error) {
	const emptyBytes, headerBytes = 12, 20
	if len(data) == emptyBytes && binary.BigEndian.Uint32(data) == 0 {
		return "{}", nil
	}
	if len(data) < headerBytes || binary.BigEndian.Uint32(data) != 1 {
		return "", errDimensions
	}
	count := binary.BigEndian.Uint32(data[emptyBytes:])
	data = data[headerBytes:]
	text := []byte{'{'}
	for i := range count {
		if len(data) < 4 || int(int32(binary.BigEndian.Uint32(data))) > len(data)-4 {
			return "", fmt.Errorf("it ends in element %d", i+1)
		}
		size := int32(binary.BigEndian.Uint32(data))
		data = data[4:]
		if i > 0 {
			text = append(text, ',')
		}
		if size < 0 {
			text = append(text, "NULL"...)
			continue
		}
		element, err := fromBinary(b, data[:size])
		if err != nil {
			return "", err
		}
		if len(text)+len(element) > maxArrayText {
			return "", fmt.Errorf("its text has more than %d bytes", maxArrayText)
		}
		text = appendElement(text, []byte(element))
		data = data[size:]
	}
	if len(data) > 0 {
		return "", fmt.Errorf("%d bytes follow its last element", len(data))
	}
	return string(append(text, '}')), nil
}

const maxArrayText = 4 << 20

var errDimensions = errorf("0A000", "an array must have one dimension")

var withOffset = regexp.MustCompile(`^(?:\d+-\d\d-\d\d |(?:\d+-\d\d-\d\d[ T])?\d\d:[\d:.]+ ?)(?:Z|[+-]\d\d[\d:]*)$`)

// HasOffset reports whether the value looks like a date or time with an offset, whose meaning depends on its type.
func (v Value) HasOffset() bool { return withOffset.MatchString(strings.TrimSuffix(v.Text, " BC")) }

func isInteger(oid uint32) bool {
	return oid == pgtype.Int2OID || oid == pgtype.Int4OID || oid == pgtype.Int8OID
}

// ParseBytes reads a value for a column of bytes or UUIDs.
func ParseBytes(field arrow.Field, text string) (_ []byte, isValid bool) {
	if scalarOID(field) == pgtype.UUIDOID {
		return parseUUID(text)
	}
	value, err := parseBytea(text)
	fixed, isFixed := field.Type.(*arrow.FixedSizeBinaryType)
	return value, err == nil && (!isFixed || fixed.ByteWidth == len(value))
}

// parseBytea reads the hex format, or the older one with octal escapes.
func parseBytea(text string) (value []byte, err error) {
	malformed := errorf("22P02", "invalid input syntax for type bytea")
	if digits, isHex := strings.CutPrefix(text, `\x`); isHex {
		if value, err = hex.DecodeString(digits); err != nil {
			return nil, malformed
		}
		return value, nil
	}
	for {
		plain, rest, found := strings.Cut(text, `\`)
		value = append(value, plain...)
		if !found {
			return value, nil
		}
		if strings.HasPrefix(rest, `\`) {
			value = append(value, '\\')
			text = rest[1:]
			continue
		}
		code, err := strconv.ParseUint(rest[:min(len(rest), 3)], 8, 8)
		if err != nil || len(rest) < 3 {
			return nil, malformed
		}
		value = append(value, byte(code))
		text = rest[3:]
	}
}

// Comparable reports whether a value of one type can stand for one of a column's type, if that holds it exactly.
// Arrays are compared by their elements.
func Comparable(value, column uint32) bool {
	if element, isArray, _ := baseOf(column); isArray {
		given, isGivenArray, _ := baseOf(value)
		return value == 0 || (isGivenArray && Comparable(given.OID, element.OID))
	}
	if isInteger(value) {
		return isInteger(column) || column == pgtype.NumericOID
	}
	return value == 0 || value == column || value == pgtype.TextOID || value == pgtype.VarcharOID
}

// AppendTo appends the value to a builder of the field's type. It reports false unless that holds it exactly, in any time zone.
func (v Value) AppendTo(builder array.Builder, field arrow.Field) bool {
	if v.IsNull {
		builder.AppendNull()
		return true
	}
	switch b := builder.(type) {
	case *array.ListBuilder:
		element, _ := elementOf(field)
		return v.appendElements(b, element)
	case *array.StringBuilder:
		b.Append(v.Text)
		return true
	case *array.Int64Builder:
		n, err := strconv.ParseInt(v.Text, 10, 64)
		b.Append(n)
		return err == nil
	case *array.Int32Builder:
		n, err := strconv.ParseInt(v.Text, 10, 32)
		b.Append(int32(n))
		return err == nil
	}
	oid := scalarOID(field)
	if b, ok := builder.(interface{ Append([]byte) }); ok {
		value, isValid := ParseBytes(field, v.Text)
		if isValid {
			b.Append(value)
		}
		return isValid
	}
	if t, ok := field.Type.(*arrow.TimestampType); ok && arrowtext.HasOffset(v.Text) != (t.TimeZone != "") {
		return false
	}
	if oid == pgtype.JSONOID || oid == pgtype.IntervalOID {
		return false
	}
	parse := arrowtext.NewParser(builder, false, arrowtext.Style{Decimal: '.', Lossless: true})
	return parse(arrowtext.Value{Kind: arrowtext.Untyped, Text: v.Text}) == nil
}

// nextElement matches an element of an array in quotes or without, and what follows it.
var nextElement = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(?s)\s*(?:"((?:[^"\\]|\\.)*)"|([^\s"\\{},]+(?: +[^\s"\\{},]+)*))\s*(?:,|(\})\s*$)`)
})

var escaped = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?s)\\(.)`) })

// appendElements reports false also for the rare forms of arrays, such as those with bounds or several dimensions.
func (v Value) appendElements(list *array.ListBuilder, element arrow.Field) bool {
	list.Append(true)
	rest, isArray := strings.CutPrefix(v.Text, "{")
	for isDone := rest == "}"; isArray && !isDone; {
		parts := nextElement().FindStringSubmatch(rest)
		if parts == nil {
			return false
		}
		value := Value{Text: parts[1] + parts[2], IsNull: strings.EqualFold(parts[2], "null")}
		if strings.Contains(value.Text, `\`) {
			value.Text = escaped().ReplaceAllString(value.Text, "$1")
		}
		if !value.AppendTo(list.ValueBuilder(), element) {
			return false
		}
		rest = rest[len(parts[0]):]
		isDone = parts[3] != ""
	}
	return isArray
}

// ArrayText returns the text of an array with some elements.
func ArrayText(elements []string) string {
	text := []byte{'{'}
	for i, element := range elements {
		if i > 0 {
			text = append(text, ',')
		}
		text = appendElement(text, []byte(element))
	}
	return string(append(text, '}'))
}
