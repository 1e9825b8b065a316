package sqlrows

import (
	"math/big"
	"regexp"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
)

// roundsKey marks a column for [NewParser]. It is never stored.
const roundsKey = "tidemark.rounds"

// Rounding returns some columns with a mark, by which their parsers round a number to a declared scale instead of refusing it.
func Rounding(columns []arrow.Field) []arrow.Field {
	columns = slices.Clone(columns)
	for i, column := range columns {
		if hasDeclaredScale(column.Type) {
			columns[i] = arrowcast.WithMetadata(column, roundsKey, "true")
		}
	}
	return columns
}

// hasDeclaredScale is false for decimal(38, 9), which stands for a numeric without a precision. PostgreSQL keeps all digits of that.
func hasDeclaredScale(t arrow.DataType) bool {
	if list, isList := t.(arrow.ListLikeType); isList {
		t = list.Elem()
	}
	decimal, isDecimal := t.(arrow.DecimalType)
	return isDecimal && decimal.GetScale() >= 0 && (decimal.GetPrecision() != 38 || decimal.GetScale() != 9)
}

// elementOf returns the field of a list's elements, with the list's mark.
func elementOf(column arrow.Field, t arrow.ListLikeType) arrow.Field {
	if column.Metadata.FindKey(roundsKey) < 0 {
		return t.ElemField()
	}
	return arrowcast.WithMetadata(t.ElemField(), roundsKey, "true")
}

// boundedNumber limits the work for one value.
var boundedNumber = regexp.MustCompile(`^[+-]?(\d{1,400}\.?\d{0,500}|\.\d{1,500})([eE][+-]?\d{1,3})?$`)

// withRounding rounds half away from zero, if the column has the mark.
func withRounding(column arrow.Field, exact Parser) Parser {
	decimal, isDecimal := column.Type.(arrow.DecimalType)
	if !isDecimal || column.Metadata.FindKey(roundsKey) < 0 {
		return exact
	}
	return func(row, text []byte) ([]byte, error) {
		longer, err := exact(row, text)
		if err == nil || !boundedNumber.Match(text) {
			return longer, err
		}
		number, isNumber := new(big.Rat).SetString(string(text))
		if !isNumber {
			return nil, errValue
		}
		return exact(row, []byte(number.FloatString(int(decimal.GetScale()))))
	}
}
