package pgtypes

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowtext"
)

// Value is the value of a parameter.
type Value struct {
	// OID is 0 if the type is that of the value's place in the statement.
	OID uint32
	// Text is the value in the text format.
	Text   string
	IsNull bool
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
	return string(append(text, '}')), nil
}

const maxArrayText = 4 << 20

var errDimensions = errorf("0A000", "an array must have one dimension")

// arrayPart matches a quoted element, an escaped character, or punctuation with the white space around it.
var arrayPart = regexp.MustCompile(`(?s)"(?:[^"\\]|\\.)*"|\\.|\s*[{},]\s*`)

// withoutPadding removes the white space around the elements of an array, which the library would take as part of them.
func withoutPadding(text string) string {
	if !strings.ContainsAny(text, " \t\r\n\f") {
		return text
	}
	return arrayPart.ReplaceAllStringFunc(text, func(part string) string {
		if part[0] == '\\' {
			return part
		}
		return strings.TrimSpace(part)
	})
}

// Elements returns those of an array in the text format, as values of a type. Its errors are of type [*Error].
func Elements(text string, oid uint32) ([]Value, error) {
	text = withoutPadding(text)
	if !strings.HasPrefix(text, "{") {
		return nil, errorf("22P02", "malformed array literal: %.100q", text)
	}
	var parsed pgtype.Array[pgtype.Text]
	if err := pgtype.NewMap().Scan(pgtype.TextArrayOID, pgtype.TextFormatCode, []byte(text), &parsed); err != nil {
		return nil, errorf("22P02", "malformed array literal: %.100q", text)
	}
	if len(parsed.Dims) > 1 {
		return nil, errDimensions
	}
	values := make([]Value, len(parsed.Elements))
	for i, element := range parsed.Elements {
		values[i] = Value{OID: oid, Text: element.String, IsNull: !element.Valid}
	}
	return values, nil
}

// Quote returns a string constant.
func Quote(text string) string { return "'" + strings.ReplaceAll(text, "'", "''") + "'" }

// Constant returns the value as a constant in DuckDB's dialect, in which text stands only within quotes. Its errors are of type [*Error].
func (v Value) Constant() (string, error) {
	b, isArray, _ := baseOf(v.OID)
	switch {
	case isArray:
		return v.listConstant(b)
	case v.IsNull && b.DuckDB == "":
		return "NULL", nil
	case v.IsNull:
		return "NULL::" + b.DuckDB, nil
	case b.DuckDB == "":
		return Quote(v.Text), nil
	case b.OID == pgtype.NumericOID:
		return decimalConstant(v.Text)
	case b.OID == pgtype.ByteaOID:
		value, err := parseBytea(v.Text)
		return "unhex('" + hex.EncodeToString(value) + "')", err
	case isInteger(b.OID) && strings.ContainsAny(v.Text, ".eE"): // DuckDB would round it
		return "", errorf("22P02", "invalid input syntax for type %s: %.100q", b.SQL, v.Text)
	case b.Category == "D":
		v.Text = timeForDuckDB(v.Text, b.OID)
	}
	return Quote(v.Text) + "::" + b.DuckDB, nil
}

var withOffset = regexp.MustCompile(`^(\d+-\d\d-\d\d |(?:\d+-\d\d-\d\d[ T])?\d\d:[\d:.]+ ?)(?:Z|[+-]\d\d[\d:]*)$`)

// HasOffset reports whether the value looks like a date or time with an offset, whose meaning depends on its type.
func (v Value) HasOffset() bool { return withOffset.MatchString(strings.TrimSuffix(v.Text, " BC")) }

// timeForDuckDB moves the era to where DuckDB reads it. It removes an offset that the type lacks, as PostgreSQL does: JDBC sends
// one with every date and time.
func timeForDuckDB(text string, oid uint32) string {
	text, isBC := strings.CutSuffix(text, " BC")
	if parts := withOffset.FindStringSubmatch(text); parts != nil && oid != pgtype.TimestamptzOID {
		text = parts[1]
	}
	if isBC {
		day, clock, _ := strings.Cut(text, " ")
		text = day + " (BC) " + clock
	}
	return strings.TrimSpace(text)
}

func isInteger(oid uint32) bool {
	return oid == pgtype.Int2OID || oid == pgtype.Int4OID || oid == pgtype.Int8OID
}

func (v Value) listConstant(b Base) (string, error) {
	cast := "::" + cmp.Or(b.DuckDB, "VARCHAR") + "[]"
	if v.IsNull {
		return "NULL" + cast, nil
	}
	elements, err := Elements(v.Text, b.OID)
	if err != nil {
		return "", err
	}
	constants := make([]string, len(elements))
	for i, element := range elements {
		if constants[i], err = element.Constant(); err != nil {
			return "", err
		}
	}
	if b.OID == pgtype.NumericOID && len(elements) > 0 {
		cast = "" // which would round
	}
	return "[" + strings.Join(constants, ", ") + "]" + cast, nil
}

var decimalText = regexp.MustCompile(`^\s*([+-]?)(\d*)\.?(\d*)(?:[eE]([+-]?\d{1,3}))?\s*$`)

// decimalConstant gives a number the type that holds just its digits.
func decimalConstant(text string) (string, error) {
	const maxDigits = 38
	parts := decimalText.FindStringSubmatch(text)
	if parts == nil || parts[2]+parts[3] == "" {
		return "", errorf("22P02", "%.100q is not a finite number", text)
	}
	exponent, _ := strconv.Atoi(parts[4]) // 0 if there is none
	scale := len(parts[3]) - exponent
	digits := strings.TrimLeft(parts[2]+parts[3]+strings.Repeat("0", max(-scale, 0)), "0")
	scale = max(scale, 0)
	precision := max(len(digits), scale, 1)
	if precision > maxDigits {
		return "", errorf("22003", "DuckDB has no decimal with more than %d digits, as the parameter %.100s", maxDigits, text)
	}
	plain := appendTextNumeric(nil, []byte(digits), scale, parts[1] == "-")
	return fmt.Sprintf("'%s'::DECIMAL(%d, %d)", plain, precision, scale), nil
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
func Comparable(value, column uint32) bool {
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
		value, isValid := parseUUID(v.Text)
		if oid != pgtype.UUIDOID {
			var err error
			value, err = parseBytea(v.Text)
			isValid = err == nil
		}
		fixed, isFixed := field.Type.(*arrow.FixedSizeBinaryType)
		if !isValid || (isFixed && fixed.ByteWidth != len(value)) {
			return false
		}
		b.Append(value)
		return true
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
