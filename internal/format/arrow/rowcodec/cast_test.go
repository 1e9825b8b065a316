package rowcodec

import (
	"math"
	"math/big"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/decimal256"
	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
)

// exactly encodes a number in a type, or returns nil if the type cannot hold it.
func exactly(t arrow.DataType, x *big.Rat) []byte {
	width := byteWidth(t)
	if arrow.IsFloating(t.ID()) {
		f, exact := x.Float64()
		if value := fromFloat(f, width); exact && toFloat(value) == f {
			return value
		}
		return nil
	}
	scaled, fits := new(big.Rat).Set(x), false
	if d, ok := t.(arrow.DecimalType); ok {
		scaled.Mul(x, new(big.Rat).SetInt(powerOfTen(d.GetScale())))
		fits = len(strings.TrimPrefix(scaled.Num().String(), "-")) <= int(d.GetPrecision())
	} else if arrow.IsUnsignedInteger(t.ID()) {
		fits = x.Sign() >= 0 && x.Num().BitLen() <= 8*width
	} else {
		fits = max(x.Num().BitLen()*x.Sign(), new(big.Int).Not(x.Num()).BitLen()*-x.Sign()) < 8*width
	}
	if !fits || !scaled.IsInt() {
		return nil
	}
	var value []byte
	for _, word := range decimal256.FromBigInt(scaled.Num()).Array() {
		value = le.AppendUint64(value, word)
	}
	return value[:width]
}

func TestANumberIsCastExactlyWhenTheTargetHoldsIt(t *testing.T) {
	fields := arrowtest.Schema("a int8, b uint8, c int16, d uint32, e int32, f int64, g uint64, h float16, i float32, j float64, " +
		"k decimal(3,1), l decimal(19,0), m decimal(38,0), n decimal(38,20), o decimal(76,30)").Fields()
	fields = append(fields, arrow.Field{Type: &arrow.Decimal32Type{Precision: 9, Scale: 2}}, arrow.Field{Type: &arrow.Decimal64Type{Precision: 18}})
	var numbers []*big.Rat
	for text := range strings.FieldsSeq("0 0.1 0.25 0.5 99.9 100 1e19 1e23 1e37 1e38") {
		x, _ := new(big.Rat).SetString(text)
		numbers = append(numbers, x)
	}
	for _, bits := range []uint{7, 8, 11, 15, 16, 24, 31, 32, 53, 63, 64, 100} {
		for delta := int64(-1); delta <= 1; delta++ {
			power := new(big.Int).Lsh(big.NewInt(1), bits)
			numbers = append(numbers, new(big.Rat).SetInt(power.Add(power, big.NewInt(delta))))
		}
	}
	for _, x := range numbers {
		numbers = append(numbers, new(big.Rat).Neg(x))
	}
	for _, from := range fields {
		for _, to := range fields {
			cast := NewCast(from.Type, to.Type)
			for _, x := range numbers {
				value := exactly(from.Type, x)
				if value == nil {
					continue
				}
				got := make([]byte, byteWidth(to.Type))
				if !cast(got, value) {
					got = nil
				}
				require.Equal(t, exactly(to.Type, x), got, "%s from %s to %s", x, from.Type, to.Type)
			}
		}
	}
}

func TestNaNAndInfinityAreCastOnlyToFloats(t *testing.T) {
	for _, f := range []float64{math.NaN(), math.Inf(1), math.Inf(-1)} {
		for _, to := range arrowtest.Schema("a float16, b int64, c decimal(76,0)").Fields() {
			fits := NewCast(arrow.PrimitiveTypes.Float64, to.Type)(make([]byte, byteWidth(to.Type)), fromFloat(f, 8))
			require.Equal(t, to.Name == "a", fits, "%v to %s", f, to.Type)
		}
	}
}

func TestTimesAreCastBetweenUnitsOfOneQuantity(t *testing.T) {
	for _, c := range [][2]string{
		{"a date, b date64", `["1969-12-30","1969-12-30"]`}, {"a time(s), b time(ns)", `["23:59:59","23:59:59"]`},
		{"a timestamp(s, UTC), b timestamp(us, UTC)", `[-3,-3000000]`}, {"a duration(ms), b duration(ns)", `[5,5000000]`},
	} {
		rows := arrowtest.Rows(t, arrowtest.Schema(c[0]), c[1])
		for i := range 2 {
			from, to := rows.Column(i), rows.Column(1-i)
			got := make([]byte, byteWidth(to.DataType()))
			require.True(t, NewCast(from.DataType(), to.DataType())(got, Values(from)(0)), c)
			require.Equal(t, Values(to)(0), got, c)
		}
	}
	unrelated := arrowtest.Schema("a int64, b date, c time, d timestamp, e timestamptz, f duration").Fields()
	for _, from := range unrelated {
		for _, to := range unrelated {
			require.Equal(t, from.Name == to.Name, NewCast(from.Type, to.Type) != nil)
		}
	}
}
