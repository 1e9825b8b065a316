package convert

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

const (
	connectDecimal  = "org.apache.kafka.connect.data.Decimal"
	variableDecimal = "io.debezium.data.VariableScaleDecimal"

	// PostgreSQL's limits, which bound the text of a number.
	maxDecimalBytes, maxDecimalScale = 64 << 10, 131072
	maxDecimalTextBytes              = 16 << 20 // of a column
)

// isSourceDecimal takes a field with the type in which it was written. With decimal.handling.mode=string, only
// column.propagate.source.type shows a decimal.
func isSourceDecimal(f arrow.Field) bool {
	if list, isList := f.Type.(*arrow.ListType); isList {
		return isSourceDecimal(list.ElemField())
	}
	name, _ := f.Metadata.GetValue(decode.MetaConnectName)
	sourceType := sourceTypeOf(f.Metadata)
	return name == connectDecimal || name == variableDecimal || strings.HasPrefix(sourceType, "NUMERIC") || strings.HasPrefix(sourceType, "DECIMAL")
}

// number is unscaled / 10^scale.
type number struct {
	unscaled *big.Int
	scale    int
}

// numberAt returns a column's value in a row that is not null.
type numberAt func(row int) (number, error)

// numberOfBytes reads a big-endian two's complement.
func numberOfBytes(b []byte, scale int) (number, error) {
	if len(b) == 0 || len(b) > maxDecimalBytes || scale > maxDecimalScale || scale < -maxDecimalScale {
		return number{}, fmt.Errorf("a decimal cannot have %d bytes and the scale %d", len(b), scale)
	}
	n := new(big.Int).SetBytes(b)
	if b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return number{n, scale}, nil
}

func numberOfBase64(text string, scale int) (number, error) {
	var buffer [24]byte
	b, err := base64.StdEncoding.AppendDecode(buffer[:0], []byte(text))
	if err != nil {
		return number{}, fmt.Errorf("%s is not base64", arrowtext.Quote(text))
	}
	return numberOfBytes(b, scale)
}

// numberOfText reads a number as JSON writes it.
func numberOfText(text string) (number, error) {
	invalid := func() error { return fmt.Errorf("%s is not a valid decimal", arrowtext.Quote(text)) }
	if len(text) > 2*maxDecimalScale {
		return number{}, invalid()
	}
	mantissa, exponent, hasExponent := strings.Cut(strings.ToLower(text), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	unscaled, ok := new(big.Int).SetString(whole+fraction, 10)
	if !ok || !isDigits(strings.TrimPrefix(whole, "-")) {
		return number{}, invalid()
	}
	if !hasExponent {
		return number{unscaled, len(fraction)}, nil
	}
	shift, err := strconv.ParseInt(exponent, 10, 16)
	if err != nil {
		return number{}, invalid()
	}
	return number{unscaled, len(fraction) - int(shift)}, nil
}

func isDigits(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// withScale returns the same value with another scale, and whether that has all its digits.
func (n number) withScale(scale int) (number, bool) {
	if scale == n.scale {
		return n, true
	}
	distance := max(scale-n.scale, n.scale-scale)
	factor := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(distance)), nil)
	if scale > n.scale {
		return number{factor.Mul(factor, n.unscaled), scale}, true
	}
	quotient, remainder := new(big.Int).QuoRem(n.unscaled, factor, new(big.Int))
	return number{quotient, scale}, remainder.Sign() == 0
}

func (n number) String() string {
	digits, negative := strings.CutPrefix(n.unscaled.String(), "-")
	if n.scale > 0 {
		digits = strings.Repeat("0", max(n.scale+1-len(digits), 0)) + digits
		digits = digits[:len(digits)-n.scale] + "." + digits[len(digits)-n.scale:]
	} else if digits != "0" {
		digits += strings.Repeat("0", -n.scale)
	}
	if negative {
		return "-" + digits
	}
	return digits
}

// fixedDecimals returns decimals, or their texts if they can have more digits than the type holds. The values are bytes, or JSON:
// base64, or numbers with the converter's decimal.format=NUMERIC.
func fixedDecimals(values arrow.Array, metadata arrow.Metadata) (arrow.ArrayData, error) {
	p := struct {
		Scale     int32 `json:"scale,string"`
		Precision int32 `json:"connect.decimal.precision,string"`
	}{Precision: decimal128.MaxPrecision}
	text, _ := metadata.GetValue(decode.MetaConnectParameters)
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return nil, fmt.Errorf("the parameters of a decimal: %w", err)
	}
	at := func(row int) (number, error) {
		if bytes, ok := values.(*array.Binary); ok {
			return numberOfBytes(bytes.Value(row), int(p.Scale))
		}
		text, quoted := unquote(values.ValueStr(row))
		if quoted {
			return numberOfBase64(text, int(p.Scale))
		}
		return numberOfText(text)
	}
	if p.Precision < 1 || p.Precision > decimal128.MaxPrecision || p.Scale < 0 || p.Scale > p.Precision {
		return decimalTexts(values, at)
	}
	return decimals(values, at, &arrow.Decimal128Type{Precision: p.Precision, Scale: p.Scale})
}

// variableDecimals returns texts, because no decimal type holds every such number.
func variableDecimals(numbers *array.Struct) (arrow.ArrayData, error) {
	parts := array.RecordFromStructArray(numbers, nil)
	scales, hasScales := column(parts, "scale").(*array.Int32)
	values, hasValues := column(parts, "value").(*array.Binary)
	if !hasScales || !hasValues {
		return nil, errNoVariableDecimal
	}
	return decimalTexts(numbers, func(row int) (number, error) { return numberOfBytes(values.Value(row), int(scales.Value(row))) })
}

var errNoVariableDecimal = errors.New("a " + variableDecimal + " needs a scale and a value")

func decimals(validity arrow.Array, at numberAt, t *arrow.Decimal128Type) (arrow.ArrayData, error) {
	b := array.NewDecimal128Builder(memory.DefaultAllocator, t)
	for row := range validity.Len() {
		if validity.IsNull(row) {
			b.AppendNull()
			continue
		}
		n, err := at(row)
		if err != nil {
			return nil, err
		}
		scaled, exact := n.withScale(int(t.Scale))
		if !exact || scaled.unscaled.BitLen() > 127 || !decimal128.FromBigInt(scaled.unscaled).FitsInPrecision(t.Precision) {
			return nil, fmt.Errorf("%s has more digits than %s", arrowtext.Quote(n.String()), arrowtext.FormatType(t))
		}
		b.Append(decimal128.FromBigInt(scaled.unscaled))
	}
	return b.NewArray().Data(), nil
}

func decimalTexts(validity arrow.Array, at numberAt) (arrow.ArrayData, error) {
	b := array.NewStringBuilder(memory.DefaultAllocator)
	for row := range validity.Len() {
		if validity.IsNull(row) {
			b.AppendNull()
			continue
		}
		if b.DataLen() > maxDecimalTextBytes {
			return nil, ErrSplit
		}
		n, err := at(row)
		if err != nil {
			return nil, err
		}
		b.Append(n.String())
	}
	return b.NewArray().Data(), nil
}

// decimalForm is how a JSON string holds a decimal, which Debezium's decimal.handling.mode decides.
type decimalForm uint8

const (
	unknownForm decimalForm = iota
	digitsForm
	base64Form
)

// formOf returns unknownForm for a string that can be either: "1250" is also the base64 of -2658700.
func formOf(text string) decimalForm {
	switch {
	case len(text)%4 != 0, strings.ContainsAny(text, ".-_"), text == "Infinity":
		return digitsForm
	case isDigits(text) && text[0] != '0':
		return unknownForm
	}
	return base64Form
}

// untypedDecimals reads JSON numbers, the objects of VariableScaleDecimal, and strings. A string that can be either form has that of
// the column's other values, since a connector sends only one.
func (l logicalTypes) untypedDecimals(values *array.String, t *arrow.Decimal128Type, path string) (arrow.ArrayData, error) {
	usual := l.decimalForms[path]
	for row := 0; usual == unknownForm && row < values.Len(); row++ {
		if text, quoted := unquote(values.Value(row)); quoted && isDecimal(text) {
			usual = formOf(text)
		}
	}
	return decimals(values, func(row int) (number, error) {
		text, quoted := unquote(values.Value(row))
		if !quoted && strings.HasPrefix(text, "{") {
			return numberOfObject(text)
		}
		if !quoted {
			return numberOfText(text)
		}
		form := formOf(text)
		switch {
		case form != unknownForm && isDecimal(text):
			usual = form
			l.decimalForms[path] = form
		case form != unknownForm:
		case usual == base64Form && t.Scale == 0:
			// After a change of the mode, whole numbers may never show their new form.
		default:
			form = usual
		}
		switch form {
		case digitsForm:
			return numberOfText(text)
		case base64Form:
			return numberOfBase64(text, int(t.Scale))
		}
		return number{}, fmt.Errorf("%s can be a number or base64; turn on the converter's schemas, or make the column an integer or a string", arrowtext.Quote(text))
	}, t)
}

// isDecimal reports whether a string is a number in its form, unlike NaN or the placeholder of an unchanged value.
func isDecimal(text string) bool {
	if formOf(text) == base64Form {
		return text != unavailableBase64 && text != ""
	}
	return isDigits(strings.Replace(strings.TrimPrefix(text, "-"), ".", "", 1))
}

func numberOfObject(text string) (number, error) {
	var parts struct {
		Scale *int32 `json:"scale"`
		Value []byte `json:"value"`
	}
	if err := json.Unmarshal([]byte(text), &parts); err != nil || parts.Scale == nil {
		return number{}, errNoVariableDecimal
	}
	return numberOfBytes(parts.Value, int(*parts.Scale))
}
