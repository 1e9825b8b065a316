package filter

import (
	"cmp"
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
)

// Predicate is a filter for the rows of one schema. It is safe for concurrent use. A nil Predicate matches every row.
type Predicate struct {
	root    condition
	columns []string
}

// Columns returns the top-level columns that the predicate reads. The result must not be changed.
func (p *Predicate) Columns() []string {
	if p == nil {
		return nil
	}
	return p.columns
}

// Select returns the ascending indices of the rows that match. The rows have [Predicate.Columns], in any order, with the
// types that the predicate was compiled for. Its only error is the cause of ctx.
func (p *Predicate) Select(ctx context.Context, rows arrow.RecordBatch) ([]int32, error) {
	selected := allRows(int(rows.NumRows()))
	if p == nil || len(selected) == 0 {
		return selected, nil
	}
	selected = p.root.narrow(ctx, rows, selected)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return selected, nil
}

func allRows(n int) []int32 {
	rows := make([]int32, n)
	for i := range rows {
		rows[i] = int32(i)
	}
	return rows
}

// MayMatch reports whether a row may match, given the statistics of each column or field of a struct.
func (p *Predicate) MayMatch(stats func(path []string) Stats) bool {
	return p == nil || p.root.mayMatch(stats)
}

// condition is a part of a predicate. Each NOT has been moved into the tests below it, so false and null need not be
// told apart.
type condition interface {
	// narrow keeps the selected rows for which the condition is true, in place. Once ctx has ended, the result means nothing.
	narrow(ctx context.Context, rows arrow.RecordBatch, selected []int32) []int32
	mayMatch(stats func(path []string) Stats) bool
}

type always bool

func (a always) narrow(_ context.Context, _ arrow.RecordBatch, selected []int32) []int32 {
	if a {
		return selected
	}
	return selected[:0]
}

func (a always) mayMatch(func([]string) Stats) bool { return bool(a) }

type allOf []condition

func (all allOf) narrow(ctx context.Context, rows arrow.RecordBatch, selected []int32) []int32 {
	for _, c := range all {
		if len(selected) > 0 && ctx.Err() == nil {
			selected = c.narrow(ctx, rows, selected)
		}
	}
	return selected
}

func (all allOf) mayMatch(stats func([]string) Stats) bool {
	return !slices.ContainsFunc(all, func(c condition) bool { return !c.mayMatch(stats) })
}

type anyOf []condition

func (terms anyOf) narrow(ctx context.Context, rows arrow.RecordBatch, selected []int32) []int32 {
	matched, scratch := make([]bool, rows.NumRows()), make([]int32, len(selected))
	for _, c := range terms {
		if ctx.Err() != nil {
			break
		}
		copy(scratch, selected)
		for _, row := range c.narrow(ctx, rows, keep(scratch, func(row int) bool { return !matched[row] })) {
			matched[row] = true
		}
	}
	return keep(selected, func(row int) bool { return matched[row] })
}

func (terms anyOf) mayMatch(stats func([]string) Stats) bool {
	return slices.ContainsFunc(terms, func(c condition) bool { return c.mayMatch(stats) })
}

type isNull struct {
	column
	negated bool
}

func (c isNull) narrow(_ context.Context, rows arrow.RecordBatch, selected []int32) []int32 {
	if c.negated {
		_, selected = c.present(rows, selected)
		return selected
	}
	_, present := c.present(rows, slices.Clone(selected))
	return keep(selected, func(row int) bool {
		if len(present) == 0 || int(present[0]) != row {
			return true
		}
		present = present[1:]
		return false
	})
}

func (c isNull) mayMatch(stats func([]string) Stats) bool {
	if c.negated {
		return !c.statsIn(stats).AllNull
	}
	return !c.statsIn(stats).NoNulls
}

// intIn tests a column that has int64 keys.
type intIn struct {
	column
	set[int64]
}

func (c intIn) narrow(_ context.Context, rows arrow.RecordBatch, selected []int32) []int32 {
	a, selected := c.present(rows, selected)
	keys := c.intKeys(a)
	switch len(c.edges) {
	case 1:
		edge := c.edges[0]
		return keep(selected, func(row int) bool { return keys[row] < edge == c.fromStart })
	case 2:
		first, length := c.edges[0], uint64(c.edges[1]-c.edges[0])
		return keep(selected, func(row int) bool { return uint64(keys[row]-first) < length != c.fromStart })
	}
	return keep(selected, func(row int) bool { return c.has(keys[row]) })
}

func (c intIn) mayMatch(stats func([]string) Stats) bool {
	s := c.statsIn(stats)
	if s.AllNull {
		return false
	}
	return (c.isFloat() && !s.NoNaNs && c.has(nanKey)) || c.overlaps(possibleKeys(s, c.domain, c.cutInts))
}

// stringIn tests a column that has string keys.
type stringIn struct {
	column
	set[string]
}

func (c stringIn) narrow(_ context.Context, rows arrow.RecordBatch, selected []int32) []int32 {
	a, selected := c.present(rows, selected)
	keyOf := c.stringKeys(a)
	if len(c.edges) == 2 && c.edges[1] == c.edges[0]+"\x00" {
		only := c.edges[0]
		return keep(selected, func(row int) bool { return keyOf(row) == only != c.fromStart })
	}
	return keep(selected, func(row int) bool { return c.has(keyOf(row)) })
}

func (c stringIn) mayMatch(stats func([]string) Stats) bool {
	s := c.statsIn(stats)
	return !s.AllNull && c.overlaps(possibleKeys(s, c.domain, c.cutStrings))
}

// textMatches tests a column of text with a function.
type textMatches struct {
	column
	matches func(context.Context, string) bool
	negated bool
}

func (c textMatches) narrow(ctx context.Context, rows arrow.RecordBatch, selected []int32) []int32 {
	a, selected := c.present(rows, selected)
	text := c.stringKeys(a)
	return keep(selected, func(row int) bool { return c.matches(ctx, text(row)) != c.negated })
}

func (c textMatches) mayMatch(stats func([]string) Stats) bool { return !c.statsIn(stats).AllNull }

// twoColumns compares columns of one class.
type twoColumns struct {
	left, right column
	op          string
}

func (c twoColumns) narrow(_ context.Context, rows arrow.RecordBatch, selected []int32) []int32 {
	left, selected := c.left.present(rows, selected)
	right, selected := c.right.present(rows, selected)
	order := c.order(left, right)
	return keep(selected, func(row int) bool { return holds(c.op, order(row)) })
}

func (c twoColumns) order(left, right arrow.Array) func(row int) int {
	l, r := c.left.domain, c.right.domain
	sameKeys := arrow.TypeEqual(l.dataType, r.dataType) || (l.unit == nil && r.unit == nil) ||
		(arrow.IsSignedInteger(l.dataType.ID()) && arrow.IsSignedInteger(r.dataType.ID()))
	switch {
	case sameKeys && l.hasStringKeys():
		a, b := l.stringKeys(left), r.stringKeys(right)
		return func(row int) int { return cmp.Compare(a(row), b(row)) }
	case sameKeys:
		a, b := l.intKeys(left), r.intKeys(right)
		return func(row int) int { return cmp.Compare(a[row], b[row]) }
	}
	a, b := l.values(left), r.values(right)
	return func(row int) int {
		x, _ := l.constantOf(a(row))
		y, _ := r.constantOf(b(row))
		return compare(x, y, l.isFloat() || r.isFloat())
	}
}

func (c twoColumns) mayMatch(stats func([]string) Stats) bool {
	return !c.left.statsIn(stats).AllNull && !c.right.statsIn(stats).AllNull
}

// compare orders two constants that are not text: exactly, or as the nearest float64.
func compare(a, b constant, asFloats bool) int {
	if !asFloats && a.number != nil && b.number != nil {
		return a.number.Cmp(b.number)
	}
	floats := domainOf(arrow.PrimitiveTypes.Float64)
	return cmp.Compare(floatKey(floats.round(a)), floatKey(floats.round(b)))
}

// holds reports whether a comparison is true of two values in an order such as [cmp.Compare] returns.
func holds(op string, order int) bool {
	switch op {
	case "=":
		return order == 0
	case "<":
		return order < 0
	case "<=":
		return order <= 0
	case ">":
		return order > 0
	case ">=":
		return order >= 0
	}
	return order != 0
}
