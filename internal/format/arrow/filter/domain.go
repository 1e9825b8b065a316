package filter

import (
	"math"
	"math/big"
	"slices"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/x448/float16"
)

// domain says how the values of a type become keys. Text and wide decimals have string keys, and the others int64 keys.
type domain struct {
	dataType arrow.DataType
	class    class
	// unit is what a stored 1 means as a [constant]. It is nil for floats and text.
	unit *big.Rat
}

var (
	one       = big.NewRat(1, 1)
	day       = big.NewRat(24*60*60, 1)
	timeUnits = map[arrow.TimeUnit]*big.Rat{
		arrow.Second: one, arrow.Millisecond: big.NewRat(1, 1e3), arrow.Microsecond: big.NewRat(1, 1e6), arrow.Nanosecond: big.NewRat(1, 1e9),
	}
)

func domainOf(t arrow.DataType) domain {
	switch t := t.(type) {
	case *arrow.BooleanType:
		return domain{t, booleans, one}
	case *arrow.Date32Type:
		return domain{t, instants, day}
	case *arrow.Date64Type:
		return domain{t, instants, timeUnits[arrow.Millisecond]}
	case *arrow.TimestampType:
		return domain{t, instants, timeUnits[t.Unit]}
	case *arrow.Time32Type:
		return domain{t, timesOfDay, timeUnits[t.Unit]}
	case *arrow.Time64Type:
		return domain{t, timesOfDay, timeUnits[t.Unit]}
	case *arrow.DurationType:
		return domain{t, durations, timeUnits[t.Unit]}
	case arrow.DecimalType:
		scale := int64(t.GetScale())
		if scale < -maxNumberBytes || scale > maxNumberBytes {
			return domain{dataType: t}
		}
		unit := new(big.Rat).SetInt(new(big.Int).Exp(big.NewInt(10), big.NewInt(max(scale, -scale)), nil))
		if scale > 0 {
			unit.Inv(unit)
		}
		return domain{t, numbers, unit}
	}
	switch id := t.ID(); {
	case arrow.IsInteger(id):
		return domain{t, numbers, one}
	case arrow.IsFloating(id):
		return domain{t, numbers, nil}
	case arrow.IsBaseBinary(id) || id == arrow.FIXED_SIZE_BINARY:
		return domain{t, texts, nil}
	}
	return domain{dataType: t}
}

func (d domain) isFloat() bool { return d.class == numbers && d.unit == nil }

func (d domain) isWide() bool {
	return d.dataType.ID() == arrow.DECIMAL128 || d.dataType.ID() == arrow.DECIMAL256
}

func (d domain) hasStringKeys() bool { return d.class == texts || d.isWide() }

func (d domain) width() int { return (d.dataType.(arrow.FixedWidthDataType).BitWidth() + 7) / 8 }

// nanKey is above the key of infinity.
const nanKey = math.MaxInt64

func floatKey(f float64) int64 {
	if math.IsNaN(f) {
		return nanKey
	}
	magnitude := int64(math.Float64bits(math.Abs(f)))
	if f < 0 {
		return -magnitude
	}
	return magnitude
}

func floatOfKey(k int64) float64 {
	if k < 0 {
		return -math.Float64frombits(uint64(-k))
	}
	return math.Float64frombits(uint64(k))
}

func unsignedKey(u uint64) int64 { return int64(u ^ 1<<63) }

func unsignedOfKey(k int64) uint64 { return uint64(k) ^ 1<<63 }

func cutAtInt(k int64) cut[int64] {
	if k == math.MaxInt64 {
		return cut[int64]{atLeast: from(k)}
	}
	return cut[int64]{from(k), from(k + 1)}
}

// cutInts places a constant among int64 keys.
func (d domain) cutInts(c constant) cut[int64] {
	if d.isFloat() {
		return cutAtInt(floatKey(d.round(c)))
	}
	return cutUnits(d, c, func(n *big.Int) set[int64] {
		if d.dataType.ID() == arrow.UINT64 {
			n = new(big.Int).Add(n, big.NewInt(math.MinInt64))
		}
		if !n.IsInt64() {
			return set[int64]{fromStart: n.Sign() < 0}
		}
		return from(n.Int64())
	})
}

// cutStrings places a constant among string keys.
func (d domain) cutStrings(c constant) cut[string] {
	if d.class == texts {
		return cut[string]{from(c.text), from(c.text + "\x00")}
	}
	return cutUnits(d, c, func(n *big.Int) set[string] {
		biased := new(big.Int).Add(n, d.bias())
		if biased.Sign() < 0 || biased.BitLen() > 8*d.width() {
			return set[string]{fromStart: n.Sign() < 0}
		}
		return from(string(biased.FillBytes(make([]byte, d.width()))))
	})
}

// bias is added to a wide decimal, so that its big-endian bytes sort.
func (d domain) bias() *big.Int { return new(big.Int).Lsh(big.NewInt(1), uint(8*d.width()-1)) }

// cutUnits places a constant, which may lie between two whole units. atLeast returns the keys from a number of units on.
func cutUnits[K key](d domain, c constant, atLeast func(*big.Int) set[K]) cut[K] {
	if c.number == nil {
		all := set[K]{fromStart: c.special < 0}
		return cut[K]{all, all}
	}
	units, exact := floor(new(big.Rat).Quo(c.number, d.unit))
	above := atLeast(new(big.Int).Add(units, big.NewInt(1)))
	if exact {
		return cut[K]{atLeast(units), above}
	}
	return cut[K]{above, above}
}

// round returns the float of the domain's width that is nearest to a constant. A finite number stays finite.
func (d domain) round(c constant) float64 {
	if c.number == nil {
		return c.special
	}
	wide, _ := c.number.Float64()
	narrow := wide
	switch d.dataType.ID() {
	case arrow.FLOAT32:
		f, _ := c.number.Float32()
		narrow = float64(f)
	case arrow.FLOAT16:
		narrow = float64(float16.Fromfloat32(float32(wide)).Float32())
	}
	if math.IsInf(narrow, 0) || math.IsNaN(narrow) {
		return max(-math.MaxFloat64, min(wide, math.MaxFloat64))
	}
	return narrow
}

// stored returns the values buffer of an array of a fixed width.
func stored[T arrow.FixedWidthType](a arrow.Array) []T {
	if a.Len() == 0 {
		return nil
	}
	return arrow.GetData[T](a.Data().Buffers()[1].Bytes())[a.Data().Offset():][:a.Len()]
}

func keysOf[T any](values []T, keyOf func(T) int64) []int64 {
	keys := make([]int64, len(values))
	for i, v := range values {
		keys[i] = keyOf(v)
	}
	return keys
}

func widened[T int8 | int16 | int32 | uint8 | uint16 | uint32](a arrow.Array) []int64 {
	keys := make([]int64, a.Len())
	for i, v := range stored[T](a) {
		keys[i] = int64(v)
	}
	return keys
}

// intKeys returns the key of each row, which may alias the array. That of a null is arbitrary.
func (d domain) intKeys(a arrow.Array) []int64 {
	switch a := a.(type) {
	case *array.Boolean:
		keys := make([]int64, a.Len())
		for i := range keys {
			if a.Value(i) {
				keys[i] = 1
			}
		}
		return keys
	case *array.Float16: // arrow-go misreads subnormal values
		return keysOf(stored[uint16](a), func(bits uint16) int64 { return floatKey(float64(float16.Frombits(bits).Float32())) })
	case *array.Float32:
		return keysOf(a.Float32Values(), func(f float32) int64 { return floatKey(float64(f)) })
	case *array.Float64:
		return keysOf(a.Float64Values(), floatKey)
	case *array.Uint8:
		return widened[uint8](a)
	case *array.Uint16:
		return widened[uint16](a)
	case *array.Uint32:
		return widened[uint32](a)
	case *array.Uint64:
		return keysOf(a.Uint64Values(), unsignedKey)
	}
	switch d.width() {
	case 1:
		return widened[int8](a)
	case 2:
		return widened[int16](a)
	case 4:
		return widened[int32](a)
	}
	return stored[int64](a)
}

// stringKeys returns the accessor of the rows' keys, which may alias the array.
func (d domain) stringKeys(a arrow.Array) func(row int) string {
	switch a := a.(type) {
	case interface{ Value(int) string }:
		return a.Value
	case interface{ ValueString(int) string }:
		return a.ValueString
	}
	width := d.width()
	var values []byte
	if a.Len() > 0 && width > 0 {
		values = a.Data().Buffers()[1].Bytes()[a.Data().Offset()*width:][:a.Len()*width]
	}
	if d.isWide() {
		values = slices.Clone(values)
		for value := range slices.Chunk(values, width) {
			slices.Reverse(value)
			value[0] ^= 0x80
		}
	}
	all := unsafe.String(unsafe.SliceData(values), len(values))
	return func(row int) string { return all[row*width:][:width] }
}

// valueOfInt returns the value of a key in the form of [Stats].
func (d domain) valueOfInt(k int64) any {
	switch {
	case d.isFloat():
		return floatOfKey(k)
	case d.dataType.ID() == arrow.UINT64:
		return unsignedOfKey(k)
	}
	return k
}

// valueOfString returns the value of a key in the form of [Stats].
func (d domain) valueOfString(k string) any {
	if d.class == texts {
		return k
	}
	biased := new(big.Int).SetBytes([]byte(k))
	return biased.Sub(biased, d.bias())
}

// values returns the accessor of the rows' values, in the form of [Stats].
func (d domain) values(a arrow.Array) func(row int) any {
	if d.hasStringKeys() {
		keys := d.stringKeys(a)
		return func(row int) any { return d.valueOfString(keys(row)) }
	}
	keys := d.intKeys(a)
	return func(row int) any { return d.valueOfInt(keys[row]) }
}

// constantOf converts a value in the form of [Stats], and reports whether it is one of the domain.
func (d domain) constantOf(value any) (constant, bool) {
	units := new(big.Rat)
	switch v := value.(type) {
	case string:
		return constant{text: v}, d.class == texts
	case []byte:
		return constant{text: string(v)}, d.class == texts
	case float64:
		return constant{number: units.SetFloat64(v), special: v}, d.isFloat()
	case bool:
		if v {
			units.SetInt64(1)
		}
	case int64:
		units.SetInt64(v)
	case uint64:
		units.SetUint64(v)
	case *big.Int:
		units.SetInt(v)
	default:
		return constant{}, false
	}
	if d.unit == nil {
		return constant{}, false
	}
	return constant{number: units.Mul(units, d.unit)}, true
}
