package filter

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Comparison is a test that compares a column with something else.
type Comparison struct {
	// Column is the first part of its name, as the filter spells it.
	Column string
	// IsOrdering is set for <, <=, >, >= and BETWEEN, and IsLike for LIKE. The others test for equality.
	IsOrdering, IsLike bool
	// Constant is the text of the other operand, unless that is OtherColumn.
	Constant, OtherColumn string
}

// Comparisons returns one for each column and each operand beside it, other than null and parameters. It leaves out ILIKE.
func (e *Expr) Comparisons() []Comparison { return e.root.appendComparisons(nil) }

func (n node) appendComparisons(all []Comparison) []Comparison {
	for _, term := range n.terms {
		all = term.appendComparisons(all)
	}
	if len(n.operands) < 2 || n.op == opILike {
		return all
	}
	isOrdering := slices.Contains([]string{"<", "<=", ">", ">=", opBetween}, n.op)
	add := func(column, other operand) {
		if column.kind != columnOperand || other.kind == nullOperand || other.kind == parameterOperand {
			return
		}
		c := Comparison{Column: column.path[0], IsOrdering: isOrdering, IsLike: n.op == opLike, Constant: other.text}
		if other.kind == columnOperand {
			c.OtherColumn = other.path[0]
		}
		all = append(all, c)
	}
	for _, other := range n.operands[1:] {
		add(n.operands[0], other)
		add(other, n.operands[0])
	}
	return all
}

// FixedColumns returns columns of a schema that have one value in all rows that match, because the filter equates them with a constant
// or a parameter. e may be nil.
func (e *Expr) FixedColumns(schema *arrow.Schema) []string {
	if e == nil {
		return nil
	}
	return e.root.appendFixedColumns(nil, schema)
}

func (n node) appendFixedColumns(names []string, schema *arrow.Schema) []string {
	if n.op == opAnd {
		for _, term := range n.terms {
			names = term.appendFixedColumns(names, schema)
		}
	}
	if n.op != "=" {
		return names
	}
	for i, o := range n.operands {
		if len(o.path) != 1 || n.operands[1-i].kind == columnOperand {
			continue
		}
		if c, err := resolve(o, schema); err == nil {
			names = append(names, c.path[0])
		}
	}
	return names
}
