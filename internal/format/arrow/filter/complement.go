package filter

// Complement returns the filter that selects exactly the rows that this one does not. Unlike NOT, it includes those for which
// the condition is null. The filter has no parameters without a value.
func (e *Expr) Complement() *Expr { return &Expr{e.root.isNot(true)} }

// isNot returns the condition that SQL writes as IS NOT TRUE, or IS NOT FALSE.
func (n node) isNot(value bool) node {
	switch n.op {
	case opNot:
		return n.terms[0].isNot(!value)
	case opAnd, opOr:
		result := node{op: opAnd}
		if (n.op == opAnd) == value {
			result.op = opOr
		}
		for _, term := range n.terms {
			result.terms = append(result.terms, term.isNot(value))
		}
		return result
	case opBetween:
		atLeast := node{op: ">=", operands: []operand{n.operands[0], n.operands[1]}}
		atMost := node{op: "<=", operands: []operand{n.operands[0], n.operands[2]}}
		return node{op: opAnd, terms: []node{atLeast, atMost}}.isNot(value)
	case opIn:
		if terms := n.splitIn(); len(terms) > 1 {
			return node{op: opOr, terms: terms}.isNot(value)
		}
	}
	test := n
	if value {
		test = negate(n)
	}
	// Each remaining test is null exactly if one of its operands is.
	result := node{op: opOr, terms: []node{test}}
	for _, o := range n.operands {
		if n.op != opIsNull && o.mayBeNull() {
			result.terms = append(result.terms, node{op: opIsNull, operands: []operand{o}})
		}
	}
	if len(result.terms) == 1 {
		return test
	}
	return result
}

// splitIn returns tests of which any must hold for IN: a comparison for each item that may be null, and one IN for the others.
func (n node) splitIn() (terms []node) {
	constants := node{op: opIn, operands: []operand{n.operands[0]}}
	for _, item := range n.operands[1:] {
		if item.mayBeNull() {
			terms = append(terms, node{op: "=", operands: []operand{n.operands[0], item}})
		} else {
			constants.operands = append(constants.operands, item)
		}
	}
	if len(constants.operands) > 1 {
		terms = append(terms, constants)
	}
	return terms
}

func (o operand) mayBeNull() bool { return o.kind == columnOperand || o.kind == nullOperand }
