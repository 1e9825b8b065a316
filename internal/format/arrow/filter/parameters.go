package filter

import (
	"fmt"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
)

// Parameters returns a field for each ?, with the name and type of the column that it is compared with. A pattern, or
// a parameter beside no column, is a string.
func (e *Expr) Parameters(schema *arrow.Schema) ([]arrow.Field, error) {
	return e.root.appendParameters(nil, schema)
}

func (n node) appendParameters(fields []arrow.Field, schema *arrow.Schema) (_ []arrow.Field, err error) {
	for _, term := range n.terms {
		if fields, err = term.appendParameters(fields, schema); err != nil {
			return nil, err
		}
	}
	field := arrow.Field{Name: "parameter", Type: arrow.BinaryTypes.String, Nullable: true}
	if n.op == opBare {
		field.Type = arrow.FixedWidthTypes.Boolean
	}
	if at := slices.IndexFunc(n.operands, func(o operand) bool { return o.kind == columnOperand }); at >= 0 {
		find := resolve
		if n.op == opContains {
			find = resolveItem
		}
		c, err := find(n.operands[at], schema)
		if err != nil {
			return nil, err
		}
		field.Name = c.name()
		if n.op != opLike && n.op != opILike {
			field.Type = c.dataType
		}
	}
	for _, o := range n.operands {
		if o.kind == parameterOperand {
			fields = append(fields, field)
		}
	}
	return fields, nil
}

// Bind returns the filter with the values of a row in the place of its parameters, one column for each.
func (e *Expr) Bind(parameters arrow.RecordBatch, row int) (*Expr, error) {
	var err error
	count := 0
	bound := e.root.rewrite(func(o operand) operand {
		if o.kind != parameterOperand {
			return o
		}
		count++
		if count > int(parameters.NumCols()) || err != nil {
			return o
		}
		value, ok := operandOf(parameters.Column(count-1), row)
		if !ok {
			err = errorAt(o.at, "parameter %d, of type %s, has no value that a filter can use", count, parameters.Column(count-1).DataType())
		}
		value.at = o.at
		return value
	})
	if count != int(parameters.NumCols()) {
		return nil, fmt.Errorf("%w: it has %d parameters, but got %d values", ErrInvalid, count, parameters.NumCols())
	}
	if err != nil {
		return nil, err
	}
	return &Expr{bound}, nil
}

func operandOf(a arrow.Array, row int) (operand, bool) {
	switch a := a.(type) {
	case *array.DenseUnion:
		return operandOf(a.Field(a.ChildID(row)), int(a.ValueOffset(row)))
	case *array.SparseUnion:
		return operandOf(a.Field(a.ChildID(row)), row)
	case array.ExtensionArray:
		return operandOf(a.Storage(), row)
	case *array.RunEndEncoded:
		return operandOf(a.Values(), a.GetPhysicalIndex(row))
	}
	if a.DataType().ID() == arrow.NULL || a.IsNull(row) {
		return operand{kind: nullOperand}, true
	}
	switch a := a.(type) {
	case *array.Dictionary:
		return operandOf(a.Dictionary(), a.GetValueIndex(row))
	case *array.Boolean:
		return operand{kind: boolOperand, text: strings.ToUpper(strconv.FormatBool(a.Value(row)))}, true
	case interface{ Value(int) string }:
		return operand{kind: stringOperand, text: strings.Clone(a.Value(row))}, utf8.ValidString(a.Value(row))
	case interface{ Value(int) []byte }:
		return operand{kind: bytesOperand, text: string(a.Value(row))}, true
	}
	d := domainOf(a.DataType())
	if d.class == noClass {
		return operand{}, false
	}
	value, _ := d.constantOf(d.values(array.NewSlice(a, int64(row), int64(row+1)))(0))
	o, ok := d.operandOf(value)
	o.parameter = a.DataType()
	return o, ok
}

func (d domain) operandOf(c constant) (operand, bool) {
	switch {
	case c.number == nil:
		return operand{kind: stringOperand, text: strings.TrimPrefix(strconv.FormatFloat(c.special, 'g', -1, 64), "+")}, true
	case d.isFloat():
		return operand{kind: numberOperand, text: strconv.FormatFloat(c.special, 'g', -1, 64)}, true
	case d.class == numbers:
		digits, _ := c.number.FloatPrec()
		return operand{kind: numberOperand, text: c.number.FloatString(digits)}, true
	case d.class == durations:
		return operand{kind: intervalOperand, text: c.number.FloatString(9) + " seconds"}, true
	}
	nanoseconds, _ := floor(new(big.Rat).Mul(c.number, big.NewRat(1e9, 1)))
	t := unixTime(nanoseconds)
	if d.class == timesOfDay {
		return operand{kind: timeOperand, text: t.Format("15:04:05.999999999")}, t.Unix() >= 0 && t.Unix() < 24*60*60
	}
	return operand{kind: timestampOperand, text: t.Format(time.RFC3339Nano)}, t.Year() >= 0 && t.Year() <= 9999
}

func unixTime(nanoseconds *big.Int) time.Time {
	whole, rest := new(big.Int).DivMod(nanoseconds, big.NewInt(1e9), new(big.Int))
	return time.Unix(whole.Int64(), rest.Int64()).UTC()
}
