package convert

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
)

// MisfitField is a field that is null in rows whose rest has a value for it.
type MisfitField struct {
	// Path is names joined by dots, with [] for the elements of a list.
	Path string `json:"path"`
	// Declared is the field's type, or empty if that is inferred. A count ends when someone gives the field another one.
	Declared string `json:"declared,omitempty"`
}

// Misfits counts the values that a field did not take.
type Misfits struct {
	MisfitField
	Values int64 `json:"values"`
}

func misfitField(path string, t arrow.DataType, inferred bool) MisfitField {
	switch {
	case inferred:
		return MisfitField{Path: path}
	case len(arrowcast.Children(t)) > 0: // it may gain fields
		return MisfitField{Path: path, Declared: t.Name()}
	}
	return MisfitField{Path: path, Declared: arrowtext.FormatType(t)}
}

func childPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// addMisfits compares the JSON that the rest has for a field with the field's value in a row.
func (r *Rest) addMisfits(path string, f arrow.Field, inferred bool, text []byte, values arrow.Array, row int) {
	inferred = arrowcast.IsInferred(f, inferred)
	if isNull(text) || path == decode.RestColumn {
		return
	}
	if !hasValue(values, row) {
		if takesAnyValue := !inferred && f.Type.ID() == arrow.STRING; !takesAnyValue && f.Type.ID() != arrow.NULL {
			r.misfits[misfitField(path, f.Type, inferred)]++
		}
		return
	}
	switch values := values.(type) {
	case *array.Struct:
		fields := values.DataType().(*arrow.StructType)
		members(text, func(name, value []byte) bool {
			if at, known := fields.FieldIdx(memberName(name)); known {
				r.addMisfits(childPath(path, fields.Field(at).Name), fields.Field(at), inferred, value, values.Field(at), row)
			}
			return true
		})
	case *array.List:
		element := values.DataType().(*arrow.ListType).ElemField()
		start, end := values.ValueOffsets(row)
		elements(text, func(item []byte) bool {
			if start < end {
				r.addMisfits(path+"[]", element, inferred, item, values.ListValues(), int(start))
			}
			start++
			return true
		})
	}
}

// AddMisfitsTo returns counts with those of r added, the highest first. It keeps a few dozen fields.
func (r Rest) AddMisfitsTo(counts []Misfits) []Misfits {
	if len(r.misfits) == 0 {
		return counts
	}
	sums := maps.Clone(r.misfits)
	for _, m := range counts {
		sums[m.MisfitField] += m.Values
	}
	var all []Misfits
	for field, values := range sums {
		all = append(all, Misfits{MisfitField: field, Values: values})
	}
	slices.SortFunc(all, func(a, b Misfits) int { return cmp.Or(cmp.Compare(b.Values, a.Values), cmp.Compare(a.Path, b.Path)) })
	return slices.Clone(all[:min(len(all), maxRestPaths)])
}

// MakeText makes the field a string, which takes any value, among the columns of a table. It returns the position of its column, or
// -1 if the table no longer has such a field.
func (m MisfitField) MakeText(columns []arrow.Field) int {
	for i, f := range columns {
		if changed, found := m.asText(f.Name, f, false); found {
			columns[i] = changed
			return i
		}
	}
	return -1
}

func (m MisfitField) asText(path string, f arrow.Field, inferred bool) (_ arrow.Field, found bool) {
	inferred = arrowcast.IsInferred(f, inferred)
	children := arrowcast.Children(f.Type)
	for i := 0; i < len(children) && !found && strings.HasPrefix(m.Path, path); i++ {
		switch f.Type.ID() {
		case arrow.STRUCT:
			children[i], found = m.asText(childPath(path, children[i].Name), children[i], inferred)
		case arrow.LIST:
			children[i], found = m.asText(path+"[]", children[i], inferred)
		}
	}
	switch {
	case found:
		f.Type = arrowcast.WithChildren(f.Type, children)
	case m == misfitField(path, f.Type, inferred):
		f.Type = arrow.BinaryTypes.String
		found = true
	}
	return f, found
}

// LackingColumns returns the columns that are null, or have a field that is, where the rest of a row has a value. withPresentNames gives
// the members of a rest the names that their columns and fields have now.
func LackingColumns(rows arrow.RecordBatch, withPresentNames func(rest []byte) []byte) map[string]bool {
	texts, ok := column(rows, decode.RestColumn).(array.StringLike)
	if !ok {
		return nil
	}
	lacking := map[string]bool{}
	var text []byte
	for row := range texts.Len() {
		if texts.IsNull(row) {
			continue
		}
		text = append(text[:0], texts.Value(row)...)
		members(withPresentNames(text), func(member, value []byte) bool {
			name := memberName(member)
			if at := rows.Schema().FieldIndices(name); len(at) > 0 && !lacking[name] && lacks(rows.Column(at[0]), row, value) {
				lacking[name] = true
			}
			return true
		})
	}
	return lacking
}

// lacks reports whether some JSON has a value for a field that is null in a row.
func lacks(values arrow.Array, row int, text []byte) (found bool) {
	if isNull(text) {
		return false
	}
	if !hasValue(values, row) {
		return values.DataType().ID() != arrow.NULL
	}
	switch values := values.(type) {
	case *array.Struct:
		members(text, func(name, value []byte) bool {
			at, known := values.DataType().(*arrow.StructType).FieldIdx(memberName(name))
			found = known && lacks(values.Field(at), row, value)
			return !found
		})
	case *array.List:
		start, end := values.ValueOffsets(row)
		elements(text, func(item []byte) bool {
			found = start < end && lacks(values.ListValues(), int(start), item)
			start++
			return !found
		})
	}
	return found
}
