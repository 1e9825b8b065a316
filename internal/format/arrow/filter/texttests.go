package filter

import "slices"

// TextTest compares a whole column with a constant in quotes.
type TextTest struct {
	Column string
	// Operator is =, <, <=, >, >=, LIKE or ILIKE.
	Operator string
	// Escape is empty unless the constant is a pattern with one.
	Constant, Escape string
}

// ReplaceTextTests returns a filter in which each such test, other than ILIKE, has given way to some tests of which one must hold.
// IN, BETWEEN and != count as the tests that they consist of.
func (e *Expr) ReplaceTextTests(replace func(TextTest) ([]TextTest, error)) (*Expr, error) {
	root, err := e.root.replaceTextTests(replace)
	return &Expr{root}, err
}

func (n node) replaceTextTests(replace func(TextTest) ([]TextTest, error)) (_ node, err error) {
	if test, isTest := n.textTest(); isTest {
		tests, err := replace(test)
		if err != nil || slices.Equal(tests, []TextTest{test}) {
			return n, err
		}
		return anyOfTests(test.Column, tests), nil
	}
	parts := n.inParts()
	replaced := parts
	replaced.terms = slices.Clone(parts.terms)
	for i, term := range parts.terms {
		if replaced.terms[i], err = term.replaceTextTests(replace); err != nil {
			return n, err
		}
	}
	if len(n.terms) == 0 && replaced.String() == parts.String() { // a list is shorter and faster than its parts
		return n, nil
	}
	if replaced.op == opNot {
		return negate(replaced.terms[0]), nil
	}
	return replaced, nil
}

// inParts returns an equal condition without IN, BETWEEN or != at its top.
func (n node) inParts() node {
	compare := func(op string, other operand) node { return node{op: op, operands: []operand{n.operands[0], other}} }
	switch n.op {
	case "!=":
		return negate(compare("=", n.operands[1]))
	case opBetween:
		return node{op: opAnd, terms: []node{compare(">=", n.operands[1]), compare("<=", n.operands[2])}}
	case opIn:
		either := node{op: opOr}
		for _, item := range n.operands[1:] {
			either.terms = append(either.terms, compare("=", item))
		}
		return either
	}
	return n
}

func (n node) textTest() (_ TextTest, isTest bool) {
	operator, isComparison := mirrors[n.op]
	if n.op == "!=" || (!isComparison && n.op != opLike) {
		return TextTest{}, false
	}
	column, constants := n.operands[0], n.operands[1:]
	if isComparison && column.kind == stringOperand {
		column, constants = n.operands[1], n.operands[:1]
	} else {
		operator = n.op
	}
	isOther := func(o operand) bool { return o.kind != stringOperand || len(o.shifts) > 0 }
	if len(column.path) != 1 || len(column.shifts) > 0 || slices.ContainsFunc(constants, isOther) {
		return TextTest{}, false
	}
	test := TextTest{Column: column.path[0], Operator: operator, Constant: constants[0].text}
	if len(constants) > 1 {
		test.Escape = constants[1].text
	}
	return test, true
}

// anyOfTests is null for a null in the column, also without tests.
func anyOfTests(column string, tests []TextTest) node {
	if len(tests) == 0 {
		return negate(anyOfTests(column, []TextTest{{Column: column, Operator: opLike, Constant: "%"}}))
	}
	either := node{op: opOr}
	for _, test := range tests {
		operands := []operand{{path: []string{test.Column}}, {kind: stringOperand, text: test.Constant}}
		if test.Escape != "" {
			operands = append(operands, operand{kind: stringOperand, text: test.Escape})
		}
		either.terms = append(either.terms, node{op: test.Operator, operands: operands})
	}
	if len(tests) == 1 {
		return either.terms[0]
	}
	return either
}
