package filter

import (
	"cmp"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
)

// Compile parses a filter and ties it to a schema. An empty text gives nil, which matches every row.
func Compile(text string, schema *arrow.Schema, now time.Time) (*Predicate, error) {
	if text == "" {
		return nil, nil
	}
	e, err := Parse(text)
	if err != nil {
		return nil, err
	}
	return e.Compile(schema, now)
}

// Compile checks the filter's columns and values against a schema of plain types.
func (e *Expr) Compile(schema *arrow.Schema, now time.Time) (*Predicate, error) {
	c := &compiler{schema: schema, now: now}
	root := c.node(e.root, false)
	if c.err != nil {
		return nil, c.err
	}
	return &Predicate{root, c.columns}, nil
}

// compiler keeps the first error, after which its results mean nothing.
type compiler struct {
	schema  *arrow.Schema
	now     time.Time
	columns []string
	err     error
}

func (c *compiler) fail(o operand, format string, args ...any) condition {
	if c.err == nil {
		c.err = errorAt(o.at, format, args...)
	}
	return never
}

// never stands for null as well as for false.
const never = always(false)

var (
	opposites = map[string]string{"=": "!=", "!=": "=", "<": ">=", ">=": "<", ">": "<=", "<=": ">"}
	mirrors   = map[string]string{"=": "=", "!=": "!=", "<": ">", ">": "<", "<=": ">=", ">=": "<="}
)

func combine(all bool, terms ...condition) condition {
	switch {
	case len(terms) == 1:
		return terms[0]
	case all:
		return allOf(terms)
	}
	return anyOf(terms)
}

func (c *compiler) node(n node, negated bool) condition {
	if c.err != nil {
		return never
	}
	for _, o := range n.operands {
		if o.kind == parameterOperand {
			return c.fail(o, "the parameter has no value")
		}
	}
	switch n.op {
	case opNot:
		return c.node(n.terms[0], !negated)
	case opAnd, opOr:
		terms := make([]condition, len(n.terms))
		for i, term := range n.terms {
			terms[i] = c.node(term, negated)
		}
		return combine(n.op == opAnd != negated, terms...)
	case opBetween:
		tested, low, high := n.operands[0], n.operands[1], n.operands[2]
		return combine(!negated, c.comparison(tested, ">=", low, negated), c.comparison(tested, "<=", high, negated))
	case opIn:
		return c.in(n.operands[0], n.operands[1:], negated)
	case opLike, opILike:
		return c.like(n, negated)
	case opContains:
		return c.contains(n.operands[0], n.operands[1], negated)
	case opIsNull:
		return c.isNull(n.operands[0], negated)
	case opBare:
		return c.bare(n.operands[0], negated)
	}
	return c.comparison(n.operands[0], n.op, n.operands[1], negated)
}

func (c *compiler) column(o operand) (column, bool) {
	if c.err != nil {
		return column{}, false
	}
	found, err := resolve(o, c.schema)
	if err != nil {
		c.err = err
		return found, false
	}
	c.use(found)
	return found, true
}

func (c *compiler) use(found column) {
	if !slices.Contains(c.columns, found.path[0]) {
		c.columns = append(c.columns, found.path[0])
	}
}

// comparable returns a column whose values can be compared. One of type null has none, which is no error.
func (c *compiler) comparable(o operand) (column, bool) {
	found, ok := c.column(o)
	if ok && found.class == noClass && found.dataType.ID() != arrow.NULL {
		c.fail(o, "column %q is of type %s, which allows only IS NULL and IS NOT NULL, and for a list also list_contains", found.name(), found.dataType.Name())
	}
	return found, ok && found.class != noClass
}

func (c *compiler) isNull(o operand, negated bool) condition {
	if o.kind != columnOperand {
		return always(o.kind == nullOperand != negated)
	}
	if p, isList := splitAtList(o, c.schema); isList { // the fields of its items are a list too
		c.useList(p)
		return isNull{p.list, negated}
	}
	found, _ := c.column(o)
	return isNull{found, negated}
}

func (c *compiler) bare(o operand, negated bool) condition {
	isBoolean := o.kind == boolOperand || o.kind == nullOperand
	if o.kind == columnOperand {
		found, _ := c.column(o)
		isBoolean = c.err != nil || found.class == booleans || found.dataType.ID() == arrow.NULL
	}
	if !isBoolean {
		return c.fail(o, "%.80q is not a condition: compare it with something", Unquote(o.String()))
	}
	return c.comparison(o, "=", operand{at: o.at, kind: boolOperand, text: "TRUE"}, negated)
}

func (c *compiler) comparison(left operand, op string, right operand, negated bool) condition {
	if negated {
		op = opposites[op]
	}
	if left.kind != columnOperand {
		left, op, right = right, mirrors[op], left
	}
	if left.kind != columnOperand {
		return c.twoConstants(left, op, right)
	}
	tested, ok := c.comparable(left)
	if right.kind == columnOperand {
		other, otherOK := c.comparable(right)
		if !ok || !otherOK {
			return never
		}
		if tested.class != other.class {
			return c.fail(right, "column %q of type %s cannot be compared with %q of type %s", tested.name(), tested.dataType, other.name(), other.dataType)
		}
		return twoColumns{tested, other, op}
	}
	if !ok || right.kind == nullOperand {
		return never
	}
	return c.anyComparison(tested, op, []operand{right}, false)
}

func (c *compiler) twoConstants(left operand, op string, right operand) condition {
	if left.kind == nullOperand || right.kind == nullOperand {
		return never
	}
	as := constantClasses[left.kind]
	if left.kind == stringOperand {
		as = constantClasses[right.kind]
	}
	a, leftOK := constantOf(left, as, c.now)
	b, rightOK := constantOf(right, as, c.now)
	switch {
	case !leftOK || !rightOK:
		return c.fail(left, "expected %s on both sides", classExamples[as])
	case as == texts:
		return always(holds(op, cmp.Compare(a.text, b.text)))
	}
	return always(holds(op, compare(a, b, false)))
}

func (c *compiler) in(tested operand, items []operand, negated bool) condition {
	var terms []condition
	var constants []operand
	for _, item := range items {
		if tested.kind == columnOperand && item.kind != columnOperand && item.kind != nullOperand {
			constants = append(constants, item)
		} else {
			terms = append(terms, c.comparison(tested, "=", item, negated))
		}
	}
	if len(constants) > 0 {
		found, ok := c.comparable(tested)
		if !ok {
			return never
		}
		terms = append(terms, c.anyComparison(found, "=", constants, negated))
	}
	return combine(negated, terms...)
}

// anyComparison tests whether a comparison holds with any of some constants, or if negated with none.
func (c *compiler) anyComparison(tested column, op string, operands []operand, negated bool) condition {
	values := make([]constant, len(operands))
	for i, o := range operands {
		value, ok := constantOf(o, tested.class, c.now)
		if !ok {
			return c.fail(o, "column %q is of type %s, so expected %s, not %.80q", tested.name(), tested.dataType, classExamples[tested.class], Unquote(o.String()))
		}
		if zone := zoneOf(tested.dataType); zone != "" && lacksOffset(o) { // writers mean that zone, and SQL means UTC
			return c.fail(o, "column %q has the time zone %s, so %.80q needs an offset, as in '2013-03-01 10:00:00+01:00' or '2013-03-01 09:00:00Z'", tested.name(), zone, o.text)
		}
		if o.kind == stringOperand && tested.dataType.ID() == arrow.FIXED_SIZE_BINARY && tested.width() == 16 {
			if uuid, isUUID := parseUUID(o.text); isUUID {
				value.text = uuid
			}
		}
		values[i] = value
	}
	if tested.hasStringKeys() {
		return stringIn{tested, keysWhere(tested.cutStrings, op, values, negated)}
	}
	return intIn{tested, keysWhere(tested.cutInts, op, values, negated)}
}

func keysWhere[K key](cutAt func(constant) cut[K], op string, values []constant, negated bool) set[K] {
	sets := make([]set[K], len(values))
	for i, value := range values {
		sets[i] = cutAt(value).where(op)
	}
	if negated {
		return union(sets...).complement()
	}
	return union(sets...)
}
