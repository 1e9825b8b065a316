package decode

import (
	"encoding/binary"
	"math/big"
	"strings"

	"github.com/apache/arrow-go/v18/arrow/decimal128"
)

func (c *column) addDecimal(v decimal128.Num) {
	c.data = binary.LittleEndian.AppendUint64(c.data, v.LowBits())
	c.add64(uint64(v.HighBits()))
}

// twosComplement reads a big-endian integer.
func twosComplement(value []byte) *big.Int {
	number := new(big.Int).SetBytes(value)
	if len(value) > 0 && value[0] >= 0x80 {
		number.Sub(number, new(big.Int).Lsh(big.NewInt(1), uint(8*len(value))))
	}
	return number
}

// rescaled multiplies a number by a power of ten, and reports whether the result is whole.
func rescaled(number *big.Int, exponent int32) (*big.Int, bool) {
	factor := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(max(exponent, -exponent))), nil)
	if exponent >= 0 {
		return factor.Mul(number, factor), true
	}
	quotient, remainder := new(big.Int).QuoRem(number, factor, new(big.Int))
	return quotient, remainder.Sign() == 0
}

// decimalText returns all digits of a number, without an exponent.
func decimalText(unscaled *big.Int, scale int) string {
	if scale <= 0 {
		whole, _ := rescaled(unscaled, int32(-scale))
		return whole.String()
	}
	digits, negative := strings.CutPrefix(unscaled.String(), "-")
	digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
	text := digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
	if negative {
		return "-" + text
	}
	return text
}
