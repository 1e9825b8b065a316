// Package filter is the language that picks rows: the conditions of SQL's WHERE on columns and constants. [Parse] gives
// an [Expr], and [Expr.Compile] ties that to a schema. The resulting [Predicate] selects rows, and tells from statistics
// or keys which data cannot match. docs/tables/filters.md is the reference.
//
// Null follows SQL: a row is selected only if the condition is true. NaN equals NaN and is above every number.
//
// A condition is compiled into sets of ordered keys for each column. The same sets select rows, and rule out partitions, buckets,
// ranges of primary keys and ranges of the log. The sources of a scan only skip ranges; the scan itself applies the condition.
package filter

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/participle/v2/lexer"
	"github.com/apache/arrow-go/v18/arrow"
)

// Limits of a filter.
const (
	MaxBytes = 256 << 10
	// MaxDepth is how far parentheses nest.
	MaxDepth = 64
)

// ErrInvalid is wrapped by every error of this package.
var ErrInvalid = errors.New("invalid filter")

func errorAt(at lexer.Position, format string, args ...any) error {
	place := fmt.Sprintf("position %d", at.Column)
	if at.Line > 1 {
		place = fmt.Sprintf("line %d, %s", at.Line, place)
	}
	return fmt.Errorf("%w at %s: %s", ErrInvalid, place, fmt.Sprintf(format, args...))
}

// Expr is a parsed filter. It is immutable.
type Expr struct{ root node }

// The operators beside the comparisons.
const (
	opAnd, opOr, opNot = "AND", "OR", "NOT"
	opIn, opBetween    = "IN", "BETWEEN"
	opLike, opILike    = "LIKE", "ILIKE"
	opIsNull           = "IS NULL"
	opContains         = "LIST_CONTAINS"
	opAny              = "= ANY" // with a parameter that is a list; [Expr.Bind] makes it IN
	opBare             = ""      // a boolean by itself
)

// node has terms if it is AND, OR or NOT, and otherwise operands, of which the first is the one that is tested.
type node struct {
	op       string
	terms    []node
	operands []operand
}

func negate(n node) node {
	if n.op == opNot {
		return n.terms[0]
	}
	return node{op: opNot, terms: []node{n}}
}

type operandKind uint8

const (
	columnOperand operandKind = iota
	parameterOperand
	nullOperand
	boolOperand
	numberOperand
	stringOperand
	bytesOperand
	dateOperand
	timeOperand
	timestampOperand
	intervalOperand
	nowOperand
)

var typeKeywords = map[operandKind]string{
	dateOperand: "DATE", timeOperand: "TIME", timestampOperand: "TIMESTAMP", intervalOperand: "INTERVAL",
}

type operand struct {
	at   lexer.Position
	kind operandKind
	path []string // of a column
	text string   // of a constant, without quotes
	// shifts are the intervals that are added to a point in time.
	shifts []shift
	// zoned marks a timestamp that was written TIMESTAMPTZ, and parameter is the type of a value that was bound, or nil.
	// Both matter only to [Expr.MayDifferInDuckDB], and are not part of the text.
	zoned     bool
	parameter arrow.DataType
}

type shift struct {
	sign     string
	interval string
}

// rewrite returns a copy with each operand replaced, in the order of the text.
func (n node) rewrite(f func(operand) operand) node {
	n.terms, n.operands = slices.Clone(n.terms), slices.Clone(n.operands)
	for i, term := range n.terms {
		n.terms[i] = term.rewrite(f)
	}
	for i, o := range n.operands {
		n.operands[i] = f(o)
	}
	return n
}

// has reports whether any operand matches.
func (n node) has(matches func(operand) bool) bool {
	return slices.ContainsFunc(n.operands, matches) || slices.ContainsFunc(n.terms, func(term node) bool { return term.has(matches) })
}

// Unqualify removes any of the given names, in any case, from the start of the columns that have more parts.
func (e *Expr) Unqualify(names ...string) *Expr {
	if !slices.ContainsFunc(names, e.Qualifies) {
		return e
	}
	return &Expr{e.root.rewrite(func(o operand) operand {
		for _, name := range names {
			if len(o.path) > 1 && strings.EqualFold(o.path[0], name) {
				o.path = o.path[1:]
			}
		}
		return o
	})}
}

// FixTime returns a filter in which now() is a constant, so that all parts of a read agree on it.
func FixTime(text string, now time.Time) (string, error) {
	e, err := Parse(text)
	if err != nil {
		return "", err
	}
	if !e.UsesNow() {
		return text, nil
	}
	return e.FixTime(now).String(), nil
}

// FixTime returns the filter with a constant for now().
func (e *Expr) FixTime(now time.Time) *Expr {
	return &Expr{e.root.rewrite(func(o operand) operand {
		if o.kind == nowOperand {
			o.kind, o.text = timestampOperand, now.UTC().Format(time.RFC3339Nano)
		}
		return o
	})}
}

// String returns a text that parses to the same filter.
func (e *Expr) String() string { return e.root.String() }

func (n node) String() string {
	var parts []string
	for _, term := range n.terms {
		if term.op == opOr || (term.op == opAnd && n.op != opOr) {
			parts = append(parts, "("+term.String()+")")
		} else {
			parts = append(parts, term.String())
		}
	}
	for _, o := range n.operands {
		parts = append(parts, o.String())
	}
	switch n.op {
	case opBare:
		return parts[0]
	case opNot:
		return "NOT " + parts[0]
	case opIsNull:
		return parts[0] + " IS NULL"
	case opContains:
		return n.op + "(" + strings.Join(parts, ", ") + ")"
	case opIn:
		return parts[0] + " IN (" + strings.Join(parts[1:], ",") + ")"
	case opAny:
		return parts[0] + " = ANY(?)"
	case opBetween:
		return parts[0] + " BETWEEN " + parts[1] + " AND " + parts[2]
	case opLike, opILike:
		return parts[0] + " " + n.op + " " + strings.Join(parts[1:], " ESCAPE ")
	}
	return strings.Join(parts, " "+n.op+" ")
}

func (o operand) String() string {
	var text strings.Builder
	switch o.kind {
	case columnOperand:
		for i, name := range o.path {
			if i > 0 {
				text.WriteByte('.')
			}
			text.WriteString(quote(name, `"`))
		}
	case parameterOperand:
		text.WriteString("?")
	case nullOperand:
		text.WriteString("NULL")
	case nowOperand:
		text.WriteString("now()")
	case boolOperand, numberOperand:
		text.WriteString(o.text)
	case stringOperand:
		text.WriteString(quote(o.text, "'"))
	case bytesOperand:
		text.WriteString("X'" + hex.EncodeToString([]byte(o.text)) + "'")
	default:
		text.WriteString(typeKeywords[o.kind] + " " + quote(o.text, "'"))
	}
	for _, s := range o.shifts {
		text.WriteString(" " + s.sign + " INTERVAL " + quote(s.interval, "'"))
	}
	return text.String()
}

func quote(text, mark string) string { return mark + strings.ReplaceAll(text, mark, mark+mark) + mark }

// Unquote returns the content of a Quoted or String token, and any other token as it is.
func Unquote(token string) string {
	if len(token) < 2 || !strings.ContainsAny(token[:1], "'\"`") {
		return token
	}
	mark := token[:1]
	return strings.ReplaceAll(token[1:len(token)-1], mark+mark, mark)
}
