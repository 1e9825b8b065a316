package protomessage

import (
	"math/big"
	"strconv"
	"strings"
)

// The messages that stand for a decimal number. Confluent's has an unscaled integer and a scale, and Google's has text.
const (
	ConfluentDecimal = "confluent.type.Decimal"
	GoogleDecimal    = "google.type.Decimal"
)

// MaxDecimalDigits bounds the digits and the scale of a decimal.
const MaxDecimalDigits = 1000

// ParseDecimal reads a number such as -12.50, .5 or +2.5e8, and returns it as unscaled / 10^scale.
func ParseDecimal(text string) (unscaled *big.Int, scale int32, ok bool) {
	if len(text) > MaxDecimalDigits {
		return nil, 0, false
	}
	significand, exponentText, hasExponent := strings.Cut(strings.ToLower(text), "e")
	exponent, err := strconv.ParseInt(exponentText, 10, 16)
	if hasExponent && err != nil {
		return nil, 0, false
	}
	whole, fraction, _ := strings.Cut(significand, ".")
	scale = int32(len(fraction)) - int32(exponent)
	if strings.ContainsAny(fraction, "+-") || max(scale, -scale) > MaxDecimalDigits {
		return nil, 0, false
	}
	unscaled, ok = new(big.Int).SetString(whole+fraction, 10)
	return unscaled, scale, ok
}
