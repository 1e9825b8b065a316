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
// a parameter beside no column, is a string. That of ANY is a list of such values.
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
		if n.op == opAny && c.extension != "" {
			field.Metadata = arrow.MetadataFrom(map[string]string{"ARROW:extension:name": c.extension})
		}
	}
	if n.op == opAny {
		if n.operands[0].kind == parameterOperand {
			return nil, errorAt(n.operands[0].at, "ANY needs a column or a constant before it")
		}
		item := arrow.Field{Name: "item", Type: field.Type, Nullable: true, Metadata: field.Metadata}
		field = arrow.Field{Name: field.Name, Type: arrow.ListOfField(item), Nullable: true}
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
	b := binder{values: parameters.Columns(), row: row}
	bound := b.node(e.root)
	if b.count != len(b.values) {
		return nil, fmt.Errorf("%w: it has %d parameters, but got %d values", ErrInvalid, b.count, len(b.values))
	}
	if b.err != nil {
		return nil, b.err
	}
	return &Expr{bound}, nil
}

// binder keeps the first error, after which it only counts.
type binder struct {
	values []arrow.Array
	row    int
	count  int // of the parameters so far
	err    error
}

func (b *binder) node(n node) node {
	n.terms = slices.Clone(n.terms)
	for i, term := range n.terms {
		n.terms[i] = b.node(term)
	}
	if !slices.ContainsFunc(n.operands, func(o operand) bool { return o.kind == parameterOperand }) {
		return n
	}
	operands := make([]operand, 0, len(n.operands))
	for i, o := range n.operands {
		if o.kind == parameterOperand {
			operands = b.appendValues(operands, o, n.op == opAny && i > 0)
		} else {
			operands = append(operands, o)
		}
	}
	n.operands = operands
	if n.op == opAny && len(operands) == 1 { // even null is in no empty list
		return node{op: opBare, operands: []operand{{kind: boolOperand, text: "FALSE"}}}
	}
	if n.op == opAny {
		n.op = opIn
	}
	return n
}

// appendValues appends the value of the next parameter, or its items.
func (b *binder) appendValues(operands []operand, parameter operand, isList bool) []operand {
	b.count++
	if b.count > len(b.values) || b.err != nil {
		return operands
	}
	values := b.values[b.count-1]
	unusable := func() []operand {
		b.err = errorAt(parameter.at, "parameter %d, of type %s, has no value that a filter can use", b.count, b.values[b.count-1].DataType())
		return nil
	}
	start, end := int64(b.row), int64(b.row)+1
	if isList && values.DataType().ID() != arrow.NULL {
		lists, ok := values.(array.ListLike)
		if !ok {
			return unusable()
		}
		if lists.IsNull(b.row) {
			return append(operands, operand{at: parameter.at, kind: nullOperand})
		}
		values = lists.ListValues()
		start, end = lists.ValueOffsets(b.row)
	}
	if end-start > MaxBytes/2 { // each takes a character and a comma
		return unusable()
	}
	operands = slices.Grow(operands, int(end-start))
	for at := start; at < end; at++ {
		value, ok := operandOf(values, int(at))
		if !ok {
			return unusable()
		}
		value.at = parameter.at
		operands = append(operands, value)
	}
	return operands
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
