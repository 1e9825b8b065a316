package rowcodec

import (
	"math"
	"math/big"
	"math/bits"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// Cast writes a value into dst, which has the width of the target type, and reports whether it is still the same value.
type Cast func(dst, value []byte) (exact bool)

// NewCast returns the cast between two types of numbers, or between two units of a date, time, timestamp or duration.
// For other types it returns nil. arrow-go's cast kernels do not serve: some round or overflow without an error.
func NewCast(from, to arrow.DataType) Cast {
	source, target := numberOf(from), numberOf(to)
	switch {
	case source.quantity == "" || source.quantity != target.quantity:
		return nil
	case source.float && target.float:
		return castFloat
	}
	// A value of the source times ratio is the value of the target.
	ratio := new(big.Rat).Quo(source.unit, target.unit)
	fast := ratio.Num().IsUint64() && ratio.Denom().IsUint64()
	multiplier, divisor := ratio.Num().Uint64(), ratio.Denom().Uint64()
	return func(dst, value []byte) bool {
		if magnitude, minus, ok := source.readSmall(value); ok && fast {
			high, product := bits.Mul64(magnitude, multiplier)
			switch {
			case high != 0:
			case divisor == 1:
				return target.writeSmall(dst, product, minus)
			case product%divisor == 0:
				return target.writeSmall(dst, product/divisor, minus)
			}
		}
		x := source.read(value)
		return x != nil && target.write(dst, x.Mul(x, ratio))
	}
}

func castFloat(dst, value []byte) bool {
	f := toFloat(value)
	return toFloat(putFloat(dst, f)) == f || math.IsNaN(f)
}

// number describes a type whose values are floats or little-endian integers that count a unit.
type number struct {
	quantity      string // types of the same quantity can be cast; empty for none
	unit          *big.Rat
	float, signed bool
	// The range of an integer, and the largest magnitudes within it that fit 64 bits.
	lowest, highest            *big.Int
	mostNegative, mostPositive uint64
}

func numberOf(t arrow.DataType) number {
	n := number{quantity: "number", unit: big.NewRat(1, 1), float: arrow.IsFloating(t.ID()), signed: isSigned(t.ID())}
	switch t := t.(type) {
	case *arrow.Date32Type:
		n.quantity, n.unit = "date", big.NewRat(int64(24*time.Hour/time.Millisecond), 1)
	case *arrow.Date64Type:
		n.quantity = "date"
	case *arrow.TimestampType:
		n.quantity, n.unit = "instant", big.NewRat(int64(t.Unit.Multiplier()), 1)
		if t.TimeZone == "" {
			n.quantity = "wall-clock time"
		}
	case *arrow.DurationType:
		n.quantity, n.unit = "duration", big.NewRat(int64(t.Unit.Multiplier()), 1)
	case arrow.TemporalWithUnit:
		n.quantity, n.unit = "time of day", big.NewRat(int64(t.TimeUnit().Multiplier()), 1)
	case arrow.DecimalType:
		const maxDigits = 76
		scale, precision := t.GetScale(), t.GetPrecision()
		if scale < -maxDigits || scale > maxDigits || precision < 1 || precision > maxDigits {
			return number{}
		}
		n.unit.SetFrac(powerOfTen(max(-scale, 0)), powerOfTen(max(scale, 0)))
		highest := new(big.Int).Sub(powerOfTen(precision), big.NewInt(1))
		return n.within(new(big.Int).Neg(highest), highest)
	default:
		if !n.float && !arrow.IsInteger(t.ID()) {
			return number{}
		}
	}
	lowest, end := new(big.Int), new(big.Int).Lsh(big.NewInt(1), uint(8*byteWidth(t)))
	if n.signed {
		end.Rsh(end, 1)
		lowest.Neg(end)
	}
	return n.within(lowest, end.Sub(end, big.NewInt(1)))
}

func powerOfTen(n int32) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

func (n number) within(lowest, highest *big.Int) number {
	saturate := func(x *big.Int) uint64 {
		if x.IsUint64() {
			return x.Uint64()
		}
		return math.MaxUint64
	}
	n.lowest, n.highest = lowest, highest
	n.mostNegative, n.mostPositive = saturate(new(big.Int).Neg(lowest)), saturate(highest)
	return n
}

// readSmall reads a whole number that fits 64 bits, which most values are, without allocating.
func (n *number) readSmall(value []byte) (magnitude uint64, minus, ok bool) {
	if n.float {
		f := toFloat(value)
		return uint64(math.Abs(f)), f < 0, f == math.Trunc(f) && math.Abs(f) < 1<<63
	}
	var low, fill uint64
	minus = n.signed && negative(value)
	if minus {
		fill = math.MaxUint64
	}
	switch len(value) {
	case 1:
		low = fill<<8 | uint64(value[0])
	case 2:
		low = fill<<16 | uint64(le.Uint16(value))
	case 4:
		low = fill<<32 | uint64(le.Uint32(value))
	default:
		low = le.Uint64(value)
	}
	for at := 8; at < len(value); at += 8 {
		if le.Uint64(value[at:]) != fill {
			return 0, false, false
		}
	}
	if minus {
		return -low, true, low != 0
	}
	return low, false, true
}

func (n *number) writeSmall(dst []byte, magnitude uint64, minus bool) bool {
	if n.float {
		f := float64(magnitude)
		exact := f < 1<<64 && uint64(f) == magnitude
		if minus {
			f = -f
		}
		return exact && toFloat(putFloat(dst, f)) == f
	}
	low, fill, limit := magnitude, uint64(0), n.mostPositive
	if minus {
		low, fill, limit = -magnitude, math.MaxUint64, n.mostNegative
	}
	switch len(dst) {
	case 1:
		dst[0] = byte(low)
	case 2:
		le.PutUint16(dst, uint16(low))
	case 4:
		le.PutUint32(dst, uint32(low))
	default:
		le.PutUint64(dst, low)
	}
	for at := 8; at < len(dst); at += 8 {
		le.PutUint64(dst[at:], fill)
	}
	return magnitude <= limit
}

// read returns any value in the type's unit, or nil for NaN and the infinities.
func (n *number) read(value []byte) *big.Rat {
	if n.float {
		return new(big.Rat).SetFloat64(toFloat(value))
	}
	bigEndian := slices.Clone(value)
	slices.Reverse(bigEndian)
	x := new(big.Int).SetBytes(bigEndian)
	if n.signed && negative(value) {
		x.Sub(x, modulus(len(value)))
	}
	return new(big.Rat).SetInt(x)
}

func (n *number) write(dst []byte, value *big.Rat) bool {
	if n.float {
		f, exact := value.Float64()
		return exact && toFloat(putFloat(dst, f)) == f
	}
	x := value.Num()
	if !value.IsInt() || x.Cmp(n.lowest) < 0 || x.Cmp(n.highest) > 0 {
		return false
	}
	x.Mod(x, modulus(len(dst))).FillBytes(dst)
	slices.Reverse(dst)
	return true
}

// modulus returns the number of values that an integer of width bytes can have.
func modulus(width int) *big.Int { return new(big.Int).Lsh(big.NewInt(1), uint(8*width)) }
