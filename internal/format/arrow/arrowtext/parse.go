package arrowtext

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"uuid"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/decimal256"
	"github.com/apache/arrow-go/v18/arrow/float16"
	half "github.com/x448/float16"
)

// These stand between a value and a type in a message.
var (
	errSyntax    = errors.New("is not a valid")
	errRange     = errors.New("is out of range for")
	errPrecision = errors.New("would lose digits as")
)

// Parser appends a value to its builder. On an error it appends a placeholder, so that builders of nested types stay
// consistent; the caller slices that row off.
type Parser func(Value) error

// NewParser returns the parser for the type of b. Outside text columns, surrounding spaces are ignored and NA, NULL, the empty
// string and the like are null.
func NewParser(b array.Builder, nullable bool, style Style) Parser {
	if e, ok := b.(interface{ StorageBuilder() array.Builder }); ok && !isUUID(b.Type()) {
		b = e.StorageBuilder()
	}
	t := b.Type()
	text, float := IsText(t), arrow.IsFloating(t.ID()) || t.ID() == arrow.FLOAT16
	parse := nestedParser(b, style)
	if parse == nil {
		parse = scalarParser(b, style)
	}
	return func(v Value) error {
		omitted := v.Kind == Omitted
		if !text {
			v.Text = strings.TrimSpace(v.Text)
			if !style.Lossless && (isMissing(v.Text) || (!float && (v.Text == "NaN" || v.Text == "nan"))) {
				v.Kind = Null
			}
		}
		switch {
		case v.Kind != Null && !omitted:
			return parse(v)
		case nullable:
			b.AppendNull()
			return nil
		}
		b.AppendEmptyValue()
		if omitted {
			return nil
		}
		return errors.New("a value is required")
	}
}

func refuse(b array.Builder, v Value, why error) error {
	b.AppendEmptyValue()
	if errors.Is(why, ErrAmbiguousDate) || errors.Is(why, ErrAmbiguousNumber) {
		return fmt.Errorf("%s %w", Quote(v.Text), why)
	}
	hint := ""
	if _, number := scanNumber(v.Text, '.'); number && errors.Is(why, errSyntax) && b.Type().ID() == arrow.TIMESTAMP {
		hint = "; for a Unix time, give its unit with --epoch"
	}
	return fmt.Errorf("%s %w %s%s", Quote(v.Text), why, FormatType(b.Type()), hint)
}

type builderOf[T any] interface {
	array.Builder
	Append(T)
}

func scalar[T any](b builderOf[T], style Style, convert func(Style, string) (T, error)) Parser {
	return func(v Value) error {
		s := style
		if v.Kind == JSON {
			s.Decimal = '.'
		}
		value, err := convert(s, v.Text)
		if err != nil {
			return refuse(b, v, err)
		}
		b.Append(value)
		return nil
	}
}

func scalarParser(b array.Builder, style Style) Parser {
	switch b := b.(type) {
	case builderOf[string]:
		return func(v Value) error { b.Append(v.Text); return nil }
	case builderOf[[]byte]:
		return scalar(b, style, toBytes(b.Type()))
	case *array.BooleanBuilder:
		return scalar(b, style, toBool)
	case *array.Int8Builder:
		return scalar(b, style, toInteger[int8])
	case *array.Int16Builder:
		return scalar(b, style, toInteger[int16])
	case *array.Int32Builder:
		return scalar(b, style, toInteger[int32])
	case *array.Int64Builder:
		return scalar(b, style, toInteger[int64])
	case *array.Uint8Builder:
		return scalar(b, style, toInteger[uint8])
	case *array.Uint16Builder:
		return scalar(b, style, toInteger[uint16])
	case *array.Uint32Builder:
		return scalar(b, style, toInteger[uint32])
	case *array.Uint64Builder:
		return scalar(b, style, toInteger[uint64])
	case *array.Float16Builder:
		return scalar(b, style, toFloat16)
	case *array.Float32Builder:
		return scalar(b, style, toFloat[float32](32))
	case *array.Float64Builder:
		return scalar(b, style, toFloat[float64](64))
	case *array.Decimal32Builder:
		return scalar(b, style, toDecimal(b.Type(), func(n *big.Int) decimal.Decimal32 { return decimal.Decimal32(n.Int64()) }))
	case *array.Decimal64Builder:
		return scalar(b, style, toDecimal(b.Type(), func(n *big.Int) decimal.Decimal64 { return decimal.Decimal64(n.Int64()) }))
	case *array.Decimal128Builder:
		return scalar(b, style, toDecimal(b.Type(), decimal128.FromBigInt))
	case *array.Decimal256Builder:
		return scalar(b, style, toDecimal(b.Type(), decimal256.FromBigInt))
	case *array.Date32Builder:
		return scalar(b, style, toDate[arrow.Date32](1))
	case *array.Date64Builder:
		return scalar(b, style, toDate[arrow.Date64](secondsPerDay*1000))
	case *array.Time32Builder:
		return scalar(b, style, toTime[arrow.Time32](b.Type()))
	case *array.Time64Builder:
		return scalar(b, style, toTime[arrow.Time64](b.Type()))
	case *array.DurationBuilder:
		return scalar(b, style, toDuration(b.Type().(*arrow.DurationType).Unit))
	case *array.MonthDayNanoIntervalBuilder:
		return scalar(b, style, toInterval)
	case *array.TimestampBuilder:
		return scalar(b, style, toTimestamp(b.Type().(*arrow.TimestampType)))
	}
	return func(v Value) error {
		before := b.Len()
		if b.Type().ID() != arrow.NULL && b.AppendValueFromString(v.Text) == nil {
			return nil
		}
		if b.Len() > before { // some builders append a null when they fail
			return fmt.Errorf("%s %w %s", Quote(v.Text), errSyntax, FormatType(b.Type()))
		}
		return refuse(b, v, errSyntax)
	}
}

// uuidLength is the length in bytes of a UUID with hyphens. Tables store UUIDs as binary(16).
const uuidLength = 36

func toBytes(t arrow.DataType) func(Style, string) ([]byte, error) {
	var out []byte
	fixed, _ := t.(*arrow.FixedSizeBinaryType)
	return func(_ Style, s string) ([]byte, error) {
		if fixed != nil && fixed.ByteWidth == len(uuid.UUID{}) && len(s) == uuidLength {
			if id, err := uuid.Parse(s); err == nil {
				return id[:], nil
			}
		}
		out = out[:0]
		for s != "" {
			if len(s) >= 4 && s[:2] == `\x` {
				if decoded, err := hex.AppendDecode(out, []byte(s[2:4])); err == nil {
					out, s = decoded, s[4:]
					continue
				}
			}
			out, s = append(out, s[0]), s[1:]
		}
		if fixed != nil && len(out) != fixed.ByteWidth {
			return nil, errSyntax
		}
		return out, nil
	}
}

func toBool(_ Style, s string) (bool, error) {
	switch strings.ToLower(s) {
	case "true", "t", "yes", "y", "1":
		return true, nil
	case "false", "f", "no", "n", "0":
		return false, nil
	}
	return false, errSyntax
}

func (s Style) scaled(text string, scale int) (string, error) {
	n, err := s.number(text)
	if err != nil {
		return "", err
	}
	return n.scaled(scale)
}

func toInteger[T arrow.IntType | arrow.UintType](style Style, s string) (T, error) {
	n, ok := smallInt(s)
	if !ok {
		digits, err := style.scaled(s, 0)
		if err != nil {
			return 0, err
		}
		if u, err := strconv.ParseUint(digits, 10, 64); err == nil && T(u) > 0 && uint64(T(u)) == u {
			return T(u), nil
		}
		if n, err = strconv.ParseInt(digits, 10, 64); err != nil {
			return 0, errRange
		}
	}
	if int64(T(n)) != n || (T(n) < 0) != (n < 0) {
		return 0, errRange
	}
	return T(n), nil
}

func toFloat[T float32 | float64](bits int) func(Style, string) (T, error) {
	return func(style Style, s string) (T, error) {
		if f, ok := nonFinite(s); ok {
			return T(f), nil
		}
		n, err := style.number(s)
		if err != nil {
			return 0, err
		}
		f, err := n.float(bits)
		if err == nil && style.Lossless && !n.isPrintOf(f, bits) {
			err = errPrecision
		}
		return T(f), err
	}
}

func toFloat16(style Style, s string) (float16.Num, error) {
	f, err := toFloat[float64](32)(style, s)
	if math.Abs(f) > float64(float16.MaxNum.Float32()) && !math.IsInf(f, 0) {
		err = errRange
	}
	rounded := half.Fromfloat32(float32(f)) // arrow-go truncates, and makes subnormals zero
	if err == nil && style.Lossless && !keepsDigits(s, binary.LittleEndian.AppendUint16(nil, rounded.Bits())) {
		err = errPrecision
	}
	return float16.FromBits(rounded.Bits()), err
}

func toDecimal[T any](t arrow.DataType, from func(*big.Int) T) func(Style, string) (T, error) {
	d := t.(arrow.DecimalType)
	var n big.Int
	return func(style Style, s string) (zero T, _ error) {
		digits, err := style.scaled(s, int(d.GetScale()))
		if err != nil {
			return zero, err
		}
		if len(strings.TrimPrefix(digits, "-")) > int(d.GetPrecision()) {
			return zero, errRange
		}
		n.SetString(digits, 10)
		return from(&n), nil
	}
}

func toDate[T ~int32 | ~int64](perDay int64) func(Style, string) (T, error) {
	return func(style Style, s string) (T, error) {
		if n, ok := style.epochNumber(s); ok {
			seconds, err := n.epochTicks(style.Epoch, arrow.Second)
			if seconds%secondsPerDay != 0 {
				err = errPrecision
			}
			return T(seconds / secondsPerDay * perDay), err
		}
		m, err := style.moment(s)
		if err == nil && (m.clock != 0 || m.offset != 0) {
			err = errPrecision
		}
		return T(m.in(time.UTC).Unix() / secondsPerDay * perDay), err
	}
}

func inUnit[T ~int32 | ~int64](d time.Duration, unit arrow.TimeUnit) (T, error) {
	if d%unit.Multiplier() != 0 {
		return 0, errPrecision
	}
	return T(d / unit.Multiplier()), nil
}

func toTime[T ~int32 | ~int64](t arrow.DataType) func(Style, string) (T, error) {
	return func(_ Style, s string) (T, error) {
		clock, rest, ok := cutClock(s)
		if !ok || rest != "" {
			return 0, errSyntax
		}
		return inUnit[T](clock, t.(arrow.TemporalWithUnit).TimeUnit())
	}
}

func toDuration(unit arrow.TimeUnit) func(Style, string) (arrow.Duration, error) {
	return func(_ Style, s string) (arrow.Duration, error) {
		if n, err := strconv.ParseInt(strings.TrimSuffix(s, unit.String()), 10, 64); err == nil {
			return arrow.Duration(n), nil
		}
		d, err := time.ParseDuration(goDuration(s))
		if err != nil {
			return 0, errSyntax
		}
		return inUnit[arrow.Duration](d, unit)
	}
}

func toTimestamp(t *arrow.TimestampType) func(Style, string) (arrow.Timestamp, error) {
	zone, zoneErr := t.GetZone()
	return func(style Style, s string) (arrow.Timestamp, error) {
		if n, ok := style.epochNumber(s); ok {
			ticks, err := n.epochTicks(style.Epoch, t.Unit)
			return arrow.Timestamp(ticks), err
		}
		m, err := style.moment(s)
		if err != nil {
			return 0, err
		}
		if zoneErr != nil && !m.hasZone {
			return 0, errors.New("needs an offset, because this machine does not know the zone of")
		}
		if style.Lossless && ((t.TimeZone == "" && m.offset != 0) || (!m.hasZone && !m.isUniqueIn(zone))) {
			return 0, errPrecision
		}
		n, err := ticks(m.in(zone), t.Unit)
		return arrow.Timestamp(n), err
	}
}
