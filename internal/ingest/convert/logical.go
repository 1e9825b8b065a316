package convert

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/schema/decode"
)

// counted has the logical types that are written as a count of their unit.
var counted = map[string]arrow.FixedWidthDataType{
	"org.apache.kafka.connect.data.Date":      arrow.FixedWidthTypes.Date32,
	"org.apache.kafka.connect.data.Time":      arrow.FixedWidthTypes.Time32ms,
	"org.apache.kafka.connect.data.Timestamp": arrow.FixedWidthTypes.Timestamp_ms,
	"io.debezium.time.Date":                   arrow.FixedWidthTypes.Date32,
	"io.debezium.time.Time":                   arrow.FixedWidthTypes.Time32ms,
	"io.debezium.time.MicroTime":              arrow.FixedWidthTypes.Time64us,
	"io.debezium.time.NanoTime":               arrow.FixedWidthTypes.Time64ns,
	"io.debezium.time.Timestamp":              &arrow.TimestampType{Unit: arrow.Millisecond},
	"io.debezium.time.MicroTimestamp":         &arrow.TimestampType{Unit: arrow.Microsecond},
	"io.debezium.time.NanoTimestamp":          &arrow.TimestampType{Unit: arrow.Nanosecond},
	"io.debezium.time.MicroDuration":          arrow.FixedWidthTypes.Duration_us,
	"io.debezium.time.NanoDuration":           arrow.FixedWidthTypes.Duration_ns,
}

const (
	zonedTimestamp  = "io.debezium.time.ZonedTimestamp"
	connectDecimal  = "org.apache.kafka.connect.data.Decimal"
	variableDecimal = "io.debezium.data.VariableScaleDecimal"
	// metaUntyped has the type of a column whose values come without a schema, and are read as text first.
	metaUntyped = "tidemark.untyped"

	// PostgreSQL's limits, which bound the text of a number.
	maxDecimalBytes, maxDecimalScale = 64 << 10, 131072
	maxDecimalTextBytes              = 16 << 20 // of a column
)

// infinities are the counts that Debezium sends for the infinite timestamps without a zone. Those with one get the same.
var infinities = map[string]arrow.Timestamp{"infinity": 9223372036825200000, "-infinity": -9223372036832400000}

// logicalRows gives values the types that Connect's and Debezium's names stand for, and drops the metadata of all fields.
func logicalRows(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	data, err := logical(asStruct(rows), arrow.Metadata{})
	if err != nil {
		return nil, err
	}
	return asRows(data), nil
}

func logical(data arrow.ArrayData, metadata arrow.Metadata) (arrow.ArrayData, error) {
	name, _ := metadata.GetValue(decode.MetaConnectName)
	untyped, _ := metadata.GetValue(metaUntyped)
	switch t := data.DataType(); {
	case counted[name] != nil && arrow.IsSignedInteger(t.ID()) && t.(arrow.FixedWidthDataType).BitWidth() == counted[name].BitWidth():
		return array.NewData(counted[name], data.Len(), data.Buffers(), nil, data.NullN(), data.Offset()), nil
	case name == zonedTimestamp && t.ID() == arrow.STRING:
		return parseTexts(array.NewStringData(data), arrow.FixedWidthTypes.Timestamp_us)
	case name == connectDecimal && t.ID() == arrow.BINARY:
		return fixedDecimals(array.NewBinaryData(data), metadata)
	case name == variableDecimal && t.ID() == arrow.STRUCT:
		return variableDecimals(array.NewStructData(data))
	case untyped != "" && t.ID() == arrow.STRING:
		to, err := arrowtext.ParseSchema(untyped)
		if err != nil {
			return nil, err
		}
		return parseTexts(array.NewStringData(data), to.Field(0).Type)
	}
	fields, children := slices.Clone(storedChildren(data.DataType())), slices.Clone(data.Children())
	for i, f := range fields {
		var err error
		if children[i], err = logical(children[i], f.Metadata); err != nil {
			return nil, fmt.Errorf("%q: %w", f.Name, err)
		}
		fields[i] = arrow.Field{Name: f.Name, Type: children[i].DataType(), Nullable: f.Nullable}
	}
	return withChildren(data, fields, children), nil
}

// untypedField returns the field in which a column's values are read from Debezium's JSON without a schema. There a date or
// time is a count or a text, and a decimal is base64, a text or a number, depending on the connector's settings.
func untypedField(f arrow.Field) arrow.Field {
	switch f.Type.ID() {
	case arrow.DATE32, arrow.TIME32, arrow.TIME64, arrow.TIMESTAMP, arrow.DURATION, arrow.DECIMAL128:
		declaration := arrowtext.FormatFields([]arrow.Field{{Name: "v", Type: f.Type, Nullable: true}})
		f.Type, f.Metadata = arrow.BinaryTypes.String, arrow.NewMetadata([]string{metaUntyped}, []string{declaration})
	}
	return f
}

func parseTexts(texts *array.String, to arrow.DataType) (arrow.ArrayData, error) {
	b := array.NewBuilder(memory.DefaultAllocator, to)
	parse := arrowtext.NewParser(b, true, arrowtext.Style{Decimal: '.'})
	for i := range texts.Len() {
		text := texts.Value(i)
		if t, ok := to.(*arrow.Decimal128Type); ok && !strings.Contains(text, ".") && (t.Scale > 0 || !isInteger(text)) {
			if unscaled, err := base64.StdEncoding.DecodeString(text); err == nil && len(unscaled) > 0 && len(unscaled) <= maxDecimalBytes {
				text = decimalText(unscaled, int(t.Scale))
			}
		}
		switch {
		case texts.IsNull(i):
			b.AppendNull()
		case appendCount(b, text):
		default:
			if err := parse(arrowtext.Value{Text: text, Kind: arrowtext.Untyped}); err != nil {
				return nil, err
			}
		}
	}
	return b.NewArray().Data(), nil
}

func isInteger(text string) bool {
	return strings.Trim(strings.TrimPrefix(text, "-"), "0123456789") == ""
}

// appendCount appends a date or time that is given as a count of its unit, and reports whether it was one.
func appendCount(b array.Builder, text string) bool {
	if timestamps, ok := b.(*array.TimestampBuilder); ok && infinities[text] != 0 {
		timestamps.Append(infinities[text])
		return true
	}
	if !isInteger(text) {
		return false
	}
	n, err := strconv.ParseInt(text, 10, b.Type().(arrow.FixedWidthDataType).BitWidth())
	if err != nil {
		return false
	}
	switch b := b.(type) {
	case *array.Date32Builder:
		b.Append(arrow.Date32(n))
	case *array.Time32Builder:
		b.Append(arrow.Time32(n))
	case *array.Time64Builder:
		b.Append(arrow.Time64(n))
	case *array.TimestampBuilder:
		b.Append(arrow.Timestamp(n))
	case *array.DurationBuilder:
		b.Append(arrow.Duration(n))
	default:
		return false
	}
	return true
}

// twosComplement reads a big-endian integer.
func twosComplement(b []byte) *big.Int {
	n := new(big.Int).SetBytes(b)
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return n
}

func decimalText(unscaled []byte, scale int) string {
	digits, negative := strings.CutPrefix(twosComplement(unscaled).String(), "-")
	if scale > 0 {
		digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
		digits = digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	} else if digits != "0" {
		digits += strings.Repeat("0", -scale)
	}
	if negative {
		return "-" + digits
	}
	return digits
}

// fixedDecimals returns decimals, or their texts if they can have more digits than the type holds.
func fixedDecimals(values *array.Binary, metadata arrow.Metadata) (arrow.ArrayData, error) {
	parameters := struct {
		Scale     int32 `json:"scale,string"`
		Precision int32 `json:"connect.decimal.precision,string"`
	}{Precision: decimal128.MaxPrecision}
	text, _ := metadata.GetValue(decode.MetaConnectParameters)
	if err := json.Unmarshal([]byte(text), &parameters); err != nil {
		return nil, fmt.Errorf("the parameters of a decimal: %w", err)
	}
	if p := parameters; p.Precision < 1 || p.Precision > decimal128.MaxPrecision || p.Scale < 0 || p.Scale > p.Precision {
		return decimalTexts(values, values, func(int) int32 { return p.Scale })
	}
	t := &arrow.Decimal128Type{Precision: parameters.Precision, Scale: parameters.Scale}
	b := array.NewDecimal128Builder(memory.DefaultAllocator, t)
	for i := range values.Len() {
		if values.IsNull(i) {
			b.AppendNull()
			continue
		}
		n := twosComplement(values.Value(i))
		if n.BitLen() > 127 || !decimal128.FromBigInt(n).FitsInPrecision(t.Precision) {
			return nil, fmt.Errorf("a value has more digits than %s", t)
		}
		b.Append(decimal128.FromBigInt(n))
	}
	return b.NewArray().Data(), nil
}

// variableDecimals returns texts, because no decimal type holds every such number.
func variableDecimals(numbers *array.Struct) (arrow.ArrayData, error) {
	parts := array.RecordFromStructArray(numbers, nil)
	scales, hasScales := column(parts, "scale").(*array.Int32)
	values, hasValues := column(parts, "value").(*array.Binary)
	if !hasScales || !hasValues {
		return nil, fmt.Errorf("a %s needs a scale and a value", variableDecimal)
	}
	return decimalTexts(numbers, values, scales.Value)
}

func decimalTexts(validity arrow.Array, values *array.Binary, scale func(int) int32) (arrow.ArrayData, error) {
	b := array.NewStringBuilder(memory.DefaultAllocator)
	for i := range values.Len() {
		switch {
		case validity.IsNull(i):
			b.AppendNull()
		case values.ValueLen(i) > maxDecimalBytes || scale(i) > maxDecimalScale || scale(i) < -maxDecimalScale:
			return nil, fmt.Errorf("a decimal of %d bytes with the scale %d is too large", values.ValueLen(i), scale(i))
		case b.DataLen() > maxDecimalTextBytes:
			return nil, ErrSplit
		default:
			b.Append(decimalText(values.Value(i), int(scale(i))))
		}
	}
	return b.NewArray().Data(), nil
}
