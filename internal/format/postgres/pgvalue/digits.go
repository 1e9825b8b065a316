package pgvalue

import "bytes"

// Digits counts the significant digits of some numbers before and after the point.
type Digits struct {
	Whole    int32 `json:"whole,omitempty"`
	Fraction int32 `json:"fraction,omitempty"`
}

// With returns the digits that also hold a numeric's text. No decimal holds those of NaN or an infinity.
func (d Digits) With(text []byte) Digits {
	whole, fraction, _ := bytes.Cut(bytes.TrimPrefix(text, []byte("-")), []byte("."))
	if len(whole) == 0 || whole[0] < '0' || whole[0] > '9' {
		return Digits{Whole: maxPrecision + 1}
	}
	return Digits{
		Whole:    max(d.Whole, int32(len(bytes.TrimLeft(whole, "0")))),
		Fraction: max(d.Fraction, int32(len(bytes.TrimRight(fraction, "0")))),
	}
}

// Decimal returns a type for the digits, or text if there is none. It leaves space on both sides of the point, so that it seldom has to
// change, and prefers a small scale, since the scales add up in a product.
func (d Digits) Decimal() Type {
	const step = 9
	if d.Whole+d.Fraction > maxPrecision {
		return Type{}
	}
	scale := max((d.Fraction+step-1)/step*step, step)
	if d.Whole+scale > maxPrecision {
		scale = d.Fraction
	}
	return Type{Kind: Decimal, Precision: maxPrecision, Scale: scale}
}
