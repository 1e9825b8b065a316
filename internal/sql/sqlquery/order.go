package sqlquery

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/internal/format/arrow/rowcodec"
)

// maxSortKeys bounds the memory and the time of a sort.
const maxSortKeys = 16

// SortKey is a column of ORDER BY.
type SortKey struct {
	// Column is the name in the table.
	Column       string
	IsDescending bool
	// NullsFirst and NullsLast are both false if the statement does not say. Nulls then come last, as in DuckDB.
	NullsFirst, NullsLast bool
}

// IsOrdered reports whether the statement has ORDER BY, min or max.
func (s *Statement) IsOrdered() bool { return len(s.order) > 0 || s.HasExtremes() }

// HasExtremes reports whether the statement has min or max.
func (s *Statement) HasExtremes() bool {
	return slices.ContainsFunc(s.items, func(item itemSyntax) bool { return item.Extreme != "" })
}

// HasUnnamedExtremes reports whether some min or max has no alias. Its column then has PostgreSQL's name, and not DuckDB's.
func (s *Statement) HasUnnamedExtremes() bool {
	return slices.ContainsFunc(s.items, func(item itemSyntax) bool { return item.Extreme != "" && item.Alias.Name == "" })
}

// extremeKeys returns for each column of the result the order in which its value is the first.
func (s *Statement) extremeKeys(table *arrow.Schema, p *Projection) ([]SortKey, error) {
	isOther := func(item itemSyntax) bool { return item.Extreme == "" }
	if len(s.items) > maxSortKeys || slices.ContainsFunc(s.items, isOther) || len(s.order) > 0 || hasAmbiguousName(table) {
		return nil, ErrOrder
	}
	keys := make([]SortKey, len(s.items))
	for i, item := range s.items {
		keys[i] = SortKey{Column: p.outputs[i].column, IsDescending: strings.EqualFold(item.Extreme, "max"), NullsLast: true}
	}
	return keys, nil
}

// KeyOrder reports whether rows that are in the order of a primary key, or in the opposite one, are also in the order of some sort keys.
// The fixed columns have one value in all those rows.
func KeyOrder(keys []SortKey, primaryKey, fixed []string) (isDescending, ok bool) {
	keys = slices.DeleteFunc(slices.Clone(keys), func(key SortKey) bool { return slices.Contains(fixed, key.Column) })
	varying := slices.DeleteFunc(slices.Clone(primaryKey), func(name string) bool { return slices.Contains(fixed, name) })
	for i, key := range keys[:min(len(keys), len(varying))] { // no rows tie in the whole primary key
		if key.Column != varying[i] || key.IsDescending != keys[0].IsDescending {
			return false, false
		}
	}
	return len(keys) > 0 && keys[0].IsDescending, len(primaryKey) > 0
}

// SortKeys resolves ORDER BY against a table and the result of [Statement.Project]. It refuses the statements for which DuckDB may
// choose other columns, or give them other names. A statement with min or max has a key for each column of the result, by which that
// column's value comes first.
func (s *Statement) SortKeys(table *arrow.Schema, p *Projection) ([]SortKey, error) {
	if s.HasExtremes() {
		return s.extremeKeys(table, p)
	}
	isComputed := func(o output) bool { return !o.isColumn }
	if len(s.order) > maxSortKeys || slices.ContainsFunc(p.outputs, isComputed) || hasAmbiguousName(table) || hasAmbiguousName(p.Schema) {
		return nil, ErrOrder
	}
	var keys []SortKey
	for _, key := range s.order {
		column, err := s.sortedColumn(key, table, p)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(keys, func(earlier SortKey) bool { return earlier.Column == column }) {
			return nil, ErrOrder
		}
		keys = append(keys, SortKey{Column: column, IsDescending: key.IsDescending, NullsFirst: key.NullsFirst, NullsLast: key.NullsLast})
	}
	return keys, nil
}

// sessionFunctions are called without parentheses. For PostgreSQL's clients they hide a column of the same name.
var sessionFunctions = []string{"current_user", "session_user", "current_role", "current_catalog", "current_schema"}

func hasAmbiguousName(schema *arrow.Schema) bool {
	isTaken := make(map[string]bool, schema.NumFields())
	for _, f := range schema.Fields() {
		name := strings.ToLower(f.Name)
		if isTaken[name] || slices.Contains(sessionFunctions, name) {
			return true
		}
		isTaken[name] = true
	}
	return false
}

// sortedColumn prefers a name of the result to one of the table, as SQL does.
func (s *Statement) sortedColumn(key keySyntax, table *arrow.Schema, p *Projection) (string, error) {
	if key.Position != "" {
		position, err := strconv.ParseUint(key.Position, 10, 16)
		hasStar := slices.ContainsFunc(s.items, func(item itemSyntax) bool { return slices.Contains(item.Path, "*") })
		if err != nil || hasStar || position < 1 || int(position) > len(p.outputs) { // beside *, a worker warns of any DESC
			return "", ErrOrder
		}
		return p.outputs[position-1].column, nil
	}
	name := filter.Unquote(key.Path[0])
	for i, f := range p.Schema.Fields() {
		if len(key.Path) == 1 && lowerASCII(f.Name) == lowerASCII(name) {
			return p.outputs[i].column, nil
		}
	}
	fields, err := s.columns(key.Path, table)
	if err != nil {
		return "", err
	}
	return fields[0].Name, nil
}

// lowerASCII folds a name as DuckDB does.
func lowerASCII(name string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, name)
}

// Sort returns the indices of rows in DuckDB's order. Rows that tie keep their order. The keys are floats of 32 or 64 bits, or
// have the types of [rowcodec.IsKeyType].
func Sort(rows arrow.RecordBatch, keys []SortKey) []int32 {
	comparisons := make([]func(a, b int) int, len(keys))
	for i, key := range keys {
		comparisons[i] = key.comparison(rows)
	}
	indices := make([]int32, rows.NumRows())
	for i := range indices {
		indices[i] = int32(i)
	}
	slices.SortFunc(indices, func(a, b int32) int {
		for _, compare := range comparisons {
			if order := compare(int(a), int(b)); order != 0 {
				return order
			}
		}
		return cmp.Compare(a, b)
	})
	return indices
}

// Values returns the key's column of some rows.
func (k SortKey) Values(rows arrow.RecordBatch) arrow.Array {
	return rows.Column(rows.Schema().FieldIndices(k.Column)[0])
}

func (k SortKey) comparison(rows arrow.RecordBatch) func(a, b int) int {
	values := k.Values(rows)
	ascending := k.valueComparison(rows)
	nullOrder := 1
	if k.NullsFirst {
		nullOrder = -1
	}
	return func(a, b int) int {
		switch aIsNull, bIsNull := values.IsNull(a), values.IsNull(b); {
		case aIsNull && bIsNull:
			return 0
		case aIsNull:
			return nullOrder
		case bIsNull:
			return -nullOrder
		case k.IsDescending:
			return ascending(b, a)
		}
		return ascending(a, b)
	}
}

func (k SortKey) valueComparison(rows arrow.RecordBatch) func(a, b int) int {
	switch values := k.Values(rows).(type) {
	case *array.Float32:
		return func(a, b int) int { return compareFloats(float64(values.Value(a)), float64(values.Value(b))) }
	case *array.Float64:
		return func(a, b int) int { return compareFloats(values.Value(a), values.Value(b)) }
	}
	encoder := rowcodec.NewKeys(rows, []string{k.Column})
	var encoded []byte
	starts := make([]int, rows.NumRows()+1)
	for row := range int(rows.NumRows()) {
		encoded = encoder.Append(encoded, row)
		starts[row+1] = len(encoded)
	}
	return func(a, b int) int {
		return bytes.Compare(encoded[starts[a]:starts[a+1]], encoded[starts[b]:starts[b+1]])
	}
}

// compareFloats puts NaN after infinity, where Go puts it first.
func compareFloats(a, b float64) int {
	if math.IsNaN(a) || math.IsNaN(b) {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}
