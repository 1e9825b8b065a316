package filter

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/alecthomas/participle/v2"
	"github.com/alecthomas/participle/v2/lexer"

	"github.com/tidemark-io/tidemark/internal/format/sqllex"
)

// Parse reads a filter.
func Parse(text string) (*Expr, error) {
	if len(text) > MaxBytes {
		return nil, fmt.Errorf("%w: it has %d bytes, the limit is %d", ErrInvalid, len(text), MaxBytes)
	}
	if !utf8.ValidString(text) {
		return nil, fmt.Errorf("%w: it is not UTF-8; write bytes as X'00ff'", ErrInvalid)
	}
	lex, err := lexer.Upgrade(newTokenReader(text), tokenType(sqllex.Space))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	e := &Expr{}
	if err := e.Parse(lex); err != nil {
		return nil, err
	}
	if next := lex.Peek(); !next.EOF() {
		return nil, unexpected(*next)
	}
	return e, nil
}

// Parse implements [participle.Parseable]: it consumes the longest filter at the lexer's position.
func (e *Expr) Parse(lex *lexer.PeekingLexer) error {
	start := *lex
	if err := checkDepth(start); err != nil {
		return err
	}
	syntax, err := parser().ParseFromLexer(lex, participle.AllowTrailing(true))
	if failure, ok := errors.AsType[participle.Error](err); ok {
		return unexpectedAt(start, failure.Position())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	var b treeBuilder
	e.root = b.or(syntax)
	return b.err
}

func checkDepth(lex lexer.PeekingLexer) error {
	depth := 0
	for t := lex.Next(); !t.EOF(); t = lex.Next() {
		switch t.Value {
		case "(":
			depth++
		case ")":
			depth--
		}
		if depth > MaxDepth {
			return errorAt(t.Pos, "more than %d levels of parentheses", MaxDepth)
		}
	}
	return nil
}

// unexpectedAt names the token at a position.
func unexpectedAt(lex lexer.PeekingLexer, at lexer.Position) error {
	t := lex.Next()
	for !t.EOF() && t.Pos.Offset < at.Offset {
		t = lex.Next()
	}
	return unexpected(*t)
}

func unexpected(t lexer.Token) error {
	switch {
	case t.EOF():
		return errorAt(t.Pos, "the filter ends too early")
	case t.Value == "'" || t.Value == `"` || t.Value == "`":
		return errorAt(t.Pos, "the quote %s is not closed", t.Value)
	case t.Value == "&" || t.Value == "|" || t.Value == "!":
		return errorAt(t.Pos, "unexpected %q; write AND, OR and NOT", t.Value)
	}
	return errorAt(t.Pos, "unexpected %.40q", t.Value)
}

// treeBuilder turns syntax into nodes, and keeps the first error.
type treeBuilder struct{ err error }

func (b *treeBuilder) fail(at lexer.Position, format string, args ...any) {
	if b.err == nil {
		b.err = errorAt(at, format, args...)
	}
}

func join[T any](op string, terms []T, build func(T) node) node {
	n := node{op: op}
	for _, term := range terms {
		n.terms = append(n.terms, build(term))
	}
	if len(terms) == 1 {
		return n.terms[0]
	}
	return n
}

func (b *treeBuilder) or(s *orSyntax) node   { return join(opOr, s.Terms, b.and) }
func (b *treeBuilder) and(s *andSyntax) node { return join(opAnd, s.Terms, b.not) }

func (b *treeBuilder) not(s *notSyntax) (n node) {
	switch {
	case s.Group != nil:
		n = b.or(s.Group)
	case s.Contains != nil:
		n = b.leaf(opContains, s.Contains[0], s.Contains[1])
	default:
		n = b.test(s.Test)
	}
	if len(s.Nots)%2 == 1 {
		return negate(n)
	}
	return n
}

func (b *treeBuilder) test(s *testSyntax) node {
	switch {
	case s.Any != nil && s.Any.Items != nil:
		return b.in(s.Left, s.Any.Items)
	case s.Any != nil:
		return node{op: opAny, operands: []operand{b.operand(s.Left), {at: s.Any.Pos, kind: parameterOperand}}}
	case s.Comparison == "==":
		return b.leaf("=", s.Left, s.Right)
	case s.Comparison == "<>":
		return b.leaf("!=", s.Left, s.Right)
	case s.Comparison != "":
		return b.leaf(s.Comparison, s.Left, s.Right)
	case s.IsNot:
		return negate(b.leaf(opIsNull, s.Left))
	case s.Is:
		return b.leaf(opIsNull, s.Left)
	case s.NotMatch != nil:
		return negate(b.match(s.Left, s.NotMatch))
	case s.Match != nil:
		return b.match(s.Left, s.Match)
	}
	return b.leaf(opBare, s.Left)
}

func (b *treeBuilder) match(left *operandSyntax, s *matchSyntax) node {
	switch {
	case s.In != nil:
		return b.in(left, s.In)
	case s.Between != nil:
		return b.leaf(opBetween, left, s.Between...)
	}
	return b.leaf(strings.ToUpper(s.Like), left, s.Pattern...)
}

func (b *treeBuilder) in(left *operandSyntax, list *listSyntax) node {
	operands := append(make([]operand, 0, 1+len(list.items)), b.operand(left))
	for i := range list.items {
		operands = append(operands, b.operand(&list.items[i]))
	}
	return node{op: opIn, operands: operands}
}

func (b *treeBuilder) leaf(op string, left *operandSyntax, others ...*operandSyntax) node {
	n := node{op: op, operands: []operand{b.operand(left)}}
	for _, s := range others {
		n.operands = append(n.operands, b.operand(s))
	}
	return n
}

func (b *treeBuilder) operand(s *operandSyntax) operand {
	o := operand{at: s.Pos}
	switch {
	case s.Number != "":
		o.kind, o.text = numberOperand, s.Number
	case s.String != "":
		o.kind, o.text = stringOperand, Unquote(s.String)
	case s.Bytes != "":
		value, err := hex.DecodeString(Unquote(s.Bytes[1:]))
		if err != nil {
			b.fail(o.at, "bytes are pairs of hexadecimal digits, such as X'00ff'")
		}
		o.kind, o.text = bytesOperand, string(value)
	case s.Parameter:
		o.kind = parameterOperand
	default:
		b.name(&o, s.Name)
	}
	for _, added := range s.Shifts {
		if added.Interval == "" || (o.kind != nowOperand && o.kind != timestampOperand && o.kind != dateOperand) {
			b.fail(added.Pos, "the only arithmetic is an interval after now() or a time, such as now() - interval '1 hour'")
		}
		o.shifts = append(o.shifts, shift{added.Sign, Unquote(added.Interval)})
	}
	return o
}

var (
	typedKinds = map[string]operandKind{
		"DATE": dateOperand, "TIME": timeOperand, "TIMESTAMP": timestampOperand, "TIMESTAMPTZ": timestampOperand, "INTERVAL": intervalOperand,
	}
	reserved = []string{opAnd, opOr, opNot, opIn, opBetween, opLike, opILike, "IS"}
)

func (b *treeBuilder) name(o *operand, s *nameSyntax) {
	word := strings.ToUpper(s.First)
	kind, typed := typedKinds[word]
	switch {
	case slices.Contains(reserved, word):
		b.fail(o.at, "expected a column or a value before %s", word)
	case s.Call && word == "NOW" && s.Within == nil:
		o.kind = nowOperand
	case s.Call:
		b.fail(o.at, "the only function is now(), apart from the condition list_contains(column, value)")
	case s.Text != "" && typed:
		o.kind, o.text = kind, Unquote(s.Text)
		o.zoned = word == "TIMESTAMPTZ"
	case s.Text != "":
		b.fail(o.at, "expected an operator between %.40q and the text after it", s.First)
	case s.Fields == nil && word == "NULL":
		o.kind = nullOperand
	case s.Fields == nil && (word == "TRUE" || word == "FALSE"):
		o.kind, o.text = boolOperand, word
	default:
		o.path = []string{Unquote(s.First)}
		for _, field := range s.Fields {
			o.path = append(o.path, Unquote(field))
		}
	}
}
